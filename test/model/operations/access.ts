/** Grants and keys tell one story: exactly the clients that `clients list` names can open a new value. */
import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { Keyring, openKeyringFile } from '@cipherlog/client'
import { decodeSecret } from '@cipherlog/client/client-secret'
import { secretOfVersion } from '@cipherlog/operator'
import { readKit } from '../../../packages/recovery/src/kit/kit-file.ts'
import type { Scene, Service } from '../scene.ts'
import { passphrase, type Interruption } from '../world/cluster.ts'
import { sameKeyset } from './copies.ts'
import { codeOf, killedAfter, kvOf, oneOf, operation } from './operation.ts'
import { writes } from './writes.ts'

/** A namespace of each keyset of values. */
const probed = ['people', 'prices'] as const
type Probed = (typeof probed)[number]

interface Listed {
  readonly clients: readonly { readonly id: string; readonly label?: string; readonly opens: readonly string[] }[]
  readonly differences: readonly { readonly code: string; readonly client?: string; readonly command: string }[]
}

export const access = {
  /**
   * The operator decides what a running service reads. The keys follow at once, or later by the
   * commands that the warnings name. The first such step adds the service.
   */
  regrant: operation(
    'alone',
    5,
    {
      reads: oneOf<readonly Probed[]>([], ['people'], ['people'], ['prices'], probed),
      keys: oneOf('options', 'options', 'printed'),
      rewraps: oneOf(false, true),
      killedAfter,
    },
    async (scene, step) => {
      const service = scene.kept.service
      if (service === undefined) await addService(scene, step.reads)
      else if (step.keys === 'options') await regrant(scene, service, step)
      else {
        const { text } = await scene.entrance.setGrants(service.name, grantsFor(step.reads), 'unchanged', step)
        const before = service.reads
        service.reads = step.reads
        await checkList(scene)
        await mend(scene, text)
        await noteChange(scene, service, before)
      }
      await checkAccess(scene)
    },
  ),
}

/** `envelope` lets the service confirm a rewrap. The last grant only keeps the list from being empty. */
export const grantsFor = (reads: readonly string[]): string[] => [
  ...reads.map((name) => `${name}:read,envelope`),
  'unused:read',
]

async function addService(scene: Scene, reads: readonly string[]): Promise<void> {
  const name = `service-${scene.next()}`
  const secret = await scene.entrance.addService(name, grantsFor(reads))
  scene.kept.service = { name, secret, reads }
  scene.kept.secrets.set(name, secret)
  await scene.serviceHandle()
}

async function regrant(
  scene: Scene,
  service: Service,
  step: Interruption & { readonly reads: readonly string[]; readonly rewraps?: boolean },
): Promise<void> {
  const { given } = await scene.entrance.setGrants(service.name, grantsFor(step.reads), 'follow', step)
  const before = service.reads
  service.reads = step.reads
  await noteChange(scene, service, before)
  for (const { namespaces, older } of given) {
    if (older !== undefined && step.rewraps !== true) continue
    const log = await scene.serviceHandle()
    const namespace = step.reads.find((name) => namespaces.includes(name))!
    if (older !== undefined) await scene.cluster.command(...older.split(' ').slice(1))
    for (const stored of scene.model.values(namespace)) {
      const found = await kvOf(log, stored).get(stored.name)
      assert.deepEqual(found?.value, stored.value, 'an older value that a new reader is said to open')
    }
    // The command has asked for a second reader's confirmation, which no read has needed.
    if (older !== undefined) await log.rewrap(log.view.current.registry.namespace(namespace)!.keyset)
  }
}

export async function noteChange(
  { copies }: Scene,
  { name, reads }: Service,
  before: readonly string[],
): Promise<void> {
  for (const namespace of probed.filter((each) => before.includes(each) !== reads.includes(each))) {
    if (reads.includes(namespace)) copies.given(name, sameKeyset[namespace])
    else await copies.taken(name, sameKeyset[namespace])
  }
}

/** The operator runs the commands that mend the keys. @param output - of the command that has left them as they are. */
async function mend(scene: Scene, output: string): Promise<void> {
  const { differences } = await scene.cluster.command<Listed>('clients', 'list')
  // The service may open the other namespaces of its keysets.
  const due = differences.filter(({ code }) => code !== 'keyset-shared')
  for (const { command } of due) {
    assert.ok(output.includes(command) || output.includes('names them all'), `no command has printed: ${command}`)
  }
  for (const { command } of due) await scene.cluster.command(...command.split(' ').slice(1))
}

/** Does what a restore asks for, and repeats the decision about the service, which the backup may lack. */
export async function followRestore(scene: Scene, output: string): Promise<void> {
  const { cluster, kept } = scene
  if ((await keyringsOf(scene)).size === 0) return
  const isUnsure = output.includes('is not listed, but still has the keys')
  for (const name of isUnsure ? probed : []) await cluster.command('keys', 'rotate', name, '--grace', '0s')
  const { clients } = await checkList(scene)
  await mend(scene, output)
  const { service } = kept
  const restored = clients.findLast(({ label }) => label === service?.name)
  if (service === undefined || restored === undefined) kept.service = undefined
  else {
    const back = probed.filter((name) => restored.opens.includes(name) && !service.reads.includes(name))
    if (!isUnsure) assert.deepEqual(back, [], 'the namespaces that a service reads again after a restore')
    await regrant(scene, service, { reads: service.reads })
  }
}

/** `clients list` is true, and it names exactly those whom the operator has let read. */
export async function checkAccess(scene: Scene): Promise<void> {
  const { kept, model, safe } = scene
  if ((await keyringsOf(scene)).size === 0) return
  const { clients } = await checkList(scene)
  for (const namespace of probed) {
    const service = kept.service?.reads.includes(namespace) === true ? kept.service.name : undefined
    const allowed = ['me', model.stored.guest, service, safe.kit && 'kit'].filter((name) => name !== undefined)
    assert.deepEqual(readersIn(clients, namespace), allowed.sort(), `the clients that open ${namespace}`)
  }
}

/** Everybody who ever had keys tries them on the active versions, and the service, which keeps running, reads a new value. */
async function checkList(scene: Scene): Promise<Listed> {
  const listed = await scene.cluster.command<Listed>('clients', 'list')
  const { registry } = await (await scene.handle('admin')).view.refresh()
  const { warnings } = await (await scene.operator()).checkAccess()
  // A grace period may end between the two.
  const lasting = (all: readonly { readonly code: string }[]) =>
    all.map(({ code }) => code).filter((code) => code !== 'index-exposed' && code !== 'reader-in-grace')
  assert.deepEqual(lasting(warnings), lasting(listed.differences), 'the differences of checkAccess, and clients list')
  const keyrings = await keyringsOf(scene)
  const { service } = scene.kept
  for (const namespace of probed) {
    const { keyset } = registry.namespace(namespace)!
    const able = ['me']
    for (const [name, keyring] of keyrings) {
      const secret = await secretOfVersion(keyring, registry, keyset, registry.activeEpoch(keyset)!).catch(
        unlessKeyless,
      )
      if (secret !== undefined) able.push(name)
    }
    const named = readersIn(listed.clients, namespace)
    assert.deepEqual(able.sort(), named, `the keyrings that have the key of ${namespace}, and clients list`)
    if (!listed.clients.some(({ label }) => service !== undefined && label === service.name)) continue
    const target = { by: 'admin', namespace, name: 'bob' } as const
    await writes.put.run(scene, target)
    const found = await (await scene.serviceHandle()).kv(namespace).get('bob').catch(unlessKeyless)
    const expected = named.includes(service!.name) ? scene.model.get(target)?.value : undefined
    assert.deepEqual(found?.value, expected, `what a running service reads of ${namespace}, and clients list`)
  }
  return listed
}

function readersIn(clients: Listed['clients'], namespace: string): string[] {
  return clients
    .filter(({ opens }) => opens.includes(namespace))
    .map(({ id, label = id }) => (label === `kit-${id.slice(0, 8)}` ? 'kit' : label))
    .sort()
}

/** The keyrings of all other clients of this run, also of those that were revoked, or that a restore has lost. */
async function keyringsOf({ folder, kept, safe }: Scene): Promise<Map<string, Keyring>> {
  const keyrings = new Map([...kept.secrets].map(([name, secret]) => [name, decodeSecret(secret).keyring]))
  for (const name of readdirSync(folder).filter((each) => /^(guest|writer)-\d+$/.test(each))) {
    keyrings.set(name, await openKeyringFile(join(folder, name, 'me.keyring'), { passphrase }))
  }
  if (safe.kit !== undefined) keyrings.set('kit', Keyring.fromBytes((await readKit(safe.kit, passphrase)).keyring))
  return keyrings
}

function unlessKeyless(error: unknown): undefined {
  if (codeOf(error) === 'ERR_KEY_MISSING') return undefined
  throw error
}
