/** Each change of access, as a command and as a program. The steps do not know which one runs, so one rule judges both. */
import { randomBytes } from 'node:crypto'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Cipherlog, inMemory, Keyring, type Identity } from '@cipherlog/client'
import { acceptInvitation, encodeSecret, Operator, requestToJoin, type Grant } from '@cipherlog/operator'
import { readProfile } from '@cipherlog/client/profile'
import { readKit, writeKit } from '../../packages/recovery/src/kit/kit-file.ts'
import type { Scene } from './scene.ts'
import { passphrase, type Interruption } from './world/cluster.ts'
import { killAfter } from './world/killing.ts'

/** Such as `people:read,envelope`. */
type Grants = readonly string[]

interface Regranted {
  readonly given: readonly { readonly namespaces: readonly string[]; readonly older?: string | undefined }[]
  /** Includes the warnings. */
  readonly text: string
}

export interface Entrance {
  /** Adds a reader. @returns its invitation. */
  invite(name: string, grants: Grants, request: string): Promise<string>
  /** Adds a reader. @returns its secret. */
  addService(name: string, grants: Grants): Promise<string>
  addWriter(name: string, grants: Grants, folder: string): Promise<unknown>
  /** Adds the writers that the log lacks. @returns the secret of the first. */
  addList(names: readonly string[], grants: Grants, step: Interruption): Promise<string>
  setGrants(name: string, grants: Grants, keys: 'follow' | 'unchanged', step: Interruption): Promise<Regranted>
  remove(name: string, step: Interruption): Promise<unknown>
  revokeKey(namespace: string, keyEpoch: number, step: Interruption): Promise<unknown>
  makeKit(file: string, step: Interruption): Promise<unknown>
}

export function commandEntrance(scene: Scene): Entrance {
  const options = (grants: Grants) => grants.flatMap((grant) => ['--grant', grant])
  const add = (name: string, grants: Grants, ...more: string[]) =>
    scene.cluster.command<{ invitation: string; secret: string }>('clients', 'add', name, ...options(grants), ...more)
  return {
    invite: async (name, grants, request) => (await add(name, grants, '--read', request)).invitation,
    addService: async (name, grants) => (await add(name, grants, '--read', '--secret', '--yes')).secret,
    addWriter: (name, grants, folder) => add(name, grants, '--out', folder),
    async addList(names, grants, step) {
      const [list, out] = [join(scene.folder, 'roll.csv'), join(scene.folder, 'roll.jsonl')]
      writeFileSync(list, ['id', ...names].join('\n'))
      await scene.cluster.run(step, 'clients', 'import', list, '--label-field', 'id', ...options(grants), '--out', out)
      return (JSON.parse(readFileSync(out, 'utf8').split('\n')[0]!) as { secret: string }).secret
    },
    async setGrants(name, grants, keys, step) {
      const words = [
        'clients',
        'grant',
        name,
        ...options(grants),
        ...(keys === 'follow' ? ['--read', '--yes'] : ['--keep-keys']),
      ]
      const { result, text } = await scene.cluster.run<Regranted>(step, ...words)
      return { given: result.given, text }
    },
    remove: (name, step) => scene.cluster.run(step, 'clients', 'revoke', name, '--reason', 'has left'),
    revokeKey: (namespace, keyEpoch, step) =>
      scene.cluster.run(step, 'keys', 'revoke', namespace, String(keyEpoch), '--reason', 'has leaked'),
    makeKit: (file, step) => scene.cluster.run(step, 'kit', 'create', file),
  }
}

export function libraryEntrance(scene: Scene): Entrance {
  /** A program that is killed before its end is run again, and nobody has seen its warnings. */
  async function run<T>(
    { killedAfter }: Interruption,
    work: (operator: Operator, log: Cipherlog) => Promise<T>,
  ): Promise<T> {
    const once = async () => {
      const log = await Cipherlog.open(scene.cluster.directory, { passphrase, memory: inMemory() })
      const warnings: { readonly code: string }[] = []
      const operator = new Operator(log, { onWarning: (warning) => warnings.push(warning) })
      return { warnings, result: await work(operator, log).finally(() => log.close()) }
    }
    const ran = (killedAfter === undefined ? undefined : await killAfter(killedAfter, once)) ?? (await once())
    ran.warnings.forEach(scene.safe.heed)
    return ran.result
  }
  const addresses = async () => [...(await readProfile(scene.cluster.directory)).endpoints]
  const invite = (label: string, grants: Grants, request: string, reads = true) =>
    run(
      {},
      async (operator) =>
        (await operator.invite(request, { label, grants: parseGrants(grants), reads, force: true })).invitation,
    )
  const listed = new Map<string, Identity>()
  let removals = 0
  return {
    invite,
    async addService(name, grants) {
      const [keyring, { cluster, trustPolicy }] = [new Keyring(), await scene.handle('admin')]
      await acceptInvitation(keyring, await invite(name, grants, await requestToJoin(keyring, cluster)))
      return encodeSecret({ endpoints: await addresses(), trustPolicy, keyring })
    },
    async addWriter(name, grants, folder) {
      const joinWith = (text: string) => scene.cluster.command<{ request: string }>('--dir', folder, 'join', text)
      const { request } = await joinWith((await addresses())[0]!)
      await joinWith(await invite(name, grants, request, false))
    },
    addList: (names, grants, step) =>
      run(step, async (operator, { cluster, trustPolicy, keyring: own }) => {
        for (const name of names)
          listed.set(name, listed.get(name) ?? { client: randomBytes(16), secretKey: randomBytes(32) })
        await operator.addClients(
          names.map((label) => ({ label, ...listed.get(label)! })),
          { grants: parseGrants(grants) },
        )
        const keyring = new Keyring([
          { type: 'client', cluster, ...listed.get(names[0]!)! },
          ...own.usedNameKeys(cluster),
        ])
        return encodeSecret({ endpoints: await addresses(), trustPolicy, keyring })
      }),
    setGrants: (name, grants, keys, step) =>
      run(step, async (operator, log) => {
        const options = keys === 'follow' ? { read: true, force: true } : { takeKeys: false }
        const { given, warnings } = await operator.setGrants(idOf(log, name), parseGrants(grants), options)
        return { given, text: warnings.map(({ message }) => message).join('\n') }
      }),
    remove: (name, step) =>
      run(step, async (operator, log) => {
        const client = idOf(log, name)
        if (step.killedAfter !== undefined || removals++ % 2 === 1) return operator.removeClient(client, 'has left')
        await operator.removeClient(client, 'has left', { takeKeys: false })
        return operator.removeReader(client)
      }),
    revokeKey: (namespace, keyEpoch, step) =>
      run(step, async (operator, { view }) => {
        const { registry } = view.current
        const { id, versions } = registry.keyset(registry.namespace(namespace)!.keyset)!
        if (versions.get(keyEpoch)!.compromised === undefined)
          await operator.compromiseKeyVersion(id, keyEpoch, 'has leaked')
      }),
    makeKit: (file, step) =>
      run(step, async (operator, { trustPolicy, view }) => {
        const parts = {
          version: 1,
          endpoints: await addresses(),
          trustPolicy,
          genesis: view.current.registry.signedGenesis,
        } as const
        const save = (keyring: Uint8Array) => writeKit(file, passphrase, { ...parts, keyring })
        const earlier = existsSync(file) ? await readKit(file, passphrase) : undefined
        await operator.addRecoveryKit(earlier ? Keyring.fromBytes(earlier.keyring, save) : new Keyring([], { save }))
      }),
  }
}

export function parseGrants(grants: Grants): Grant[] {
  return grants
    .map((text) => text.split(':'))
    .map(([pattern, list]) => ({ namespaces: pattern!, operations: list!.split(',') }))
}

const idOf = ({ view }: Cipherlog, name: string): Uint8Array =>
  view.current.registry.clients().findLast(({ label }) => label === name)!.id
