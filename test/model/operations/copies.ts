/**
 * Two rules about copies of keyrings, which are checked after every step.
 *
 * 1. A copy of a revoked or narrowed client's keyring opens no value that was applied after the call returned.
 * 2. The first backup of a remaining reader's keyring opens every live value that this reader may read.
 *
 * Each copy reads through the operator's client, so that no refusal of a replica can stand in for a missing key.
 */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { Cipherlog, inMemory, Keyring, openKeyringFile } from '@cipherlog/client'
import { decodeSecret } from '@cipherlog/client/client-secret'
import { readProfile } from '@cipherlog/client/profile'
import type { Command } from '../model.ts'
import type { Scene } from '../scene.ts'
import { firstKeyringOf, passphrase } from '../world/cluster.ts'
import { codeOf, kvNamespaces, kvOf, logNamespaces } from './operation.ts'

type Entries = Keyring['entries']
const allNamespaces = [...kvNamespaces, ...logNamespaces]

/** The namespaces that share the keyset of each namespace that a service can be given. */
export const sameKeyset = { people: ['people', 'events'], prices: ['prices', 'sorted', 'recent'] } as const

export class Copies {
  /** The namespaces whose keyset has been destroyable. There the operator is told to renew the backup. */
  readonly destroyable = new Set<string>()
  readonly #scene: Scene
  /** `older` has the positions that the copy may open. */
  #taken: { client: string; entries: Entries; namespaces: readonly string[]; older: Set<string> }[] = []
  readonly #first = new Map<string, Entries>()
  /** The positions that were applied before the service got their key. */
  readonly #beforeGrant = new Set<string>()
  /** The positions that were checked since the last step of an operator. */
  #checked = new Set<string>()
  #restores = 0

  constructor(scene: Scene) {
    this.#scene = scene
  }

  /** Call it when the call that takes the keys has returned. */
  async taken(client: string, namespaces: readonly string[] = allNamespaces): Promise<void> {
    this.#taken.push({ client, entries: await this.#entriesOf(client), namespaces, older: this.#positions() })
  }

  /** The service gets the key of new values. */
  given(client: string, namespaces: readonly string[]): void {
    this.#taken = this.#taken.filter((each) => each.client !== client || !namespaces.includes(each.namespaces[0]!))
    for (const { namespace, position } of this.#scene.model.stored.commands)
      if (namespaces.includes(namespace)) this.#beforeGrant.add(position)
  }

  /** @param byOperator - whether the step may have changed keys. Otherwise only new values are checked. */
  async check(byOperator: boolean): Promise<void> {
    const { model, history, kept } = this.#scene
    if (history.restores !== this.#restores) {
      // The operator has repeated the revocations and grants that the restore lacked, so they count from now on.
      this.#restores = history.restores
      for (const each of this.#taken) each.older = this.#positions()
      for (const position of this.#positions()) this.#beforeGrant.add(position)
    }
    if (byOperator) this.#checked = new Set()
    const live = model.stored.commands.filter(
      (each) =>
        allNamespaces.includes(each.namespace as never) && !this.#checked.has(each.position) && this.#isLive(each),
    )
    for (const { position } of live) this.#checked.add(position)
    for (const { client, entries, namespaces, older } of this.#taken) {
      const later = live.filter(({ namespace, position }) => namespaces.includes(namespace) && !older.has(position))
      const opened = (await this.#read(entries, later, true)).filter((value) => value !== undefined)
      assert.deepEqual(opened, [], `the later values that a copy of the keyring of ${client} opens`)
    }
    const { service } = kept
    const readers: [string | undefined, (command: Command) => boolean][] = [
      ['me', ({ namespace }) => !this.destroyable.has(namespace)],
      [model.stored.guest, () => true],
      [service?.name, (each) => service!.reads.includes(each.namespace) && !this.#beforeGrant.has(each.position)],
    ]
    for (const [client, mayRead] of readers) {
      if (client === undefined) continue
      if (!this.#first.has(client)) this.#first.set(client, await this.#entriesOf(client, true))
      const values = live.filter(mayRead)
      assert.deepEqual(
        await this.#read(this.#first.get(client)!, values, false),
        values.map(({ value }) => value),
        `the values that the first backup of the keyring of ${client} opens`,
      )
    }
  }

  /** A successor has the label of the client that it replaces, but gives nothing back to its copies. */
  replaced(client: string): void {
    for (const each of this.#taken) if (each.client === client) each.client = `the stolen ${client}`
    this.#first.delete(client)
  }

  #isLive(command: Command): boolean {
    if (command.isLost === true || command.isErased || command.mayBeDropped) return false
    return command.op === 'append' || this.#scene.model.get(command) === command
  }

  #positions(): Set<string> {
    return new Set(this.#scene.model.stored.commands.map(({ position }) => position))
  }

  async #entriesOf(client: string, isFirst = false): Promise<Entries> {
    const { cluster, folder, kept } = this.#scene
    const secret = kept.secrets.get(client)
    if (secret !== undefined) return decodeSecret(secret).keyring.entries
    const own = isFirst ? firstKeyringOf(cluster.directory) : join(cluster.directory, 'me.keyring')
    return (await openKeyringFile(client === 'me' ? own : join(folder, client, 'me.keyring'), { passphrase })).entries
  }

  /** @param lendsNames - a thief may guess names, so only the key of a value may stop it. */
  async #read(entries: Entries, commands: readonly Command[], lendsNames: boolean): Promise<unknown[]> {
    if (commands.length === 0) return []
    const { cluster } = this.#scene
    const admin = await this.#scene.handle('admin')
    if (lendsNames) await admin.view.refresh()
    const log = await Cipherlog.connect({
      endpoints: (await readProfile(cluster.directory)).endpoints,
      trustPolicy: admin.trustPolicy,
      identity: admin.identity,
      keyring: new Keyring([...entries, ...(lendsNames ? admin.keyring.nameKeys(admin.cluster) : [])]),
      memory: inMemory(),
      dial: cluster.wire.dial,
    })
    const valueOf = async (command: Command) => {
      if (command.op !== 'append') return (await kvOf(log, command).get(command.name))?.value
      const { entries: found } = await log.read({ until: command.position, backwards: true, limit: 1 })
      assert.equal(found[0]?.position, command.position, 'the position of an append')
      return found[0]!.value
    }
    const unlessKeyless = (error: unknown) => (codeOf(error) === 'ERR_KEY_MISSING' ? undefined : Promise.reject(error))
    return Promise.all(commands.map((each) => valueOf(each).catch(unlessKeyless))).finally(() => log.close())
  }
}
