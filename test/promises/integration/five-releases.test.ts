/** One service goes through five releases on three nodes with groups, by the commands of the manual, while its instances write. */
import { execFile } from 'node:child_process'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { promisify } from 'node:util'
import { run } from '@cipherlog/cli'
import type { Cipherlog, Listed } from '@cipherlog/client'
import { listGroups } from '@cipherlog/operator'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { open } from '../../../packages/app/src/index.ts'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { passphrase, startProcesses, type ProcessCluster } from '../../integration/processes.ts'
import { releases, type User } from '../../support/deployments/releases.ts'

/** More than a backfill rewrites at one time, so that it can die halfway. */
const guests = 1400
const people = ['person-1', 'person-2', 'person-3']
const env = { CIPHERLOG_PASSPHRASE: passphrase }

let cluster: ProcessCluster
let secret: string
/** The acknowledged visits of each user. */
const visits = new Map<string, number>()
const failures: unknown[] = []
const stops = new Set<() => Promise<void>>()

beforeAll(async () => void (cluster = await startProcesses({ nodes: 3 })))
afterAll(async () => {
  await Promise.all(Array.from(stops, (stop) => stop()))
  await cluster.close()
})

async function cipherlog(...words: string[]): Promise<number> {
  const io = testIo(env)
  const code = await run(['--dir', cluster.directory, ...words], io)
  expect(code, io.err()).toBeLessThan(2)
  return code
}

async function fileOf(expression: string): Promise<string> {
  const file = join(cluster.directory, `schema-${expression.replaceAll(/\W/g, '')}.ts`)
  const source = JSON.stringify(join(import.meta.dirname, '../../support/deployments/releases.ts'))
  await writeFile(file, `import { dying, releases } from ${source}\nexport default ${expression}`)
  return file
}

const apply = async (release: number, ...flags: string[]) =>
  cipherlog('apply', await fileOf(`releases[${release}].schema`), ...flags)

/** Starts an instance, which serves requests until it is stopped. */
async function deploy(release: number) {
  const { schema, create, address } = releases[release]!
  const app: Cipherlog = await open(schema, { secret, onWarning: (warning) => failures.push(warning) })
  const users = app.kv<User>('users')
  let requests = 0
  const serve = async (): Promise<void> => {
    const name = `new-${crypto.randomUUID()}`
    await users.put(name, create(`${name}@example.org`))
    visits.set(name, 0)
    for (const each of [people[requests % people.length]!, `guest-${(requests * 37) % guests}`]) {
      await users.update(each, (user) => {
        expect(user![address]).toBe(`${each}@example.org`)
        return { ...user!, visits: user!.visits + 1 }
      })
      visits.set(each, visits.get(each)! + 1)
      if (address === 'email') expect((await users.findOne('email', `${each}@example.org`))?.name).toBe(each)
    }
    if (release < 4) await app.kv('carts').put(name, 1)
  }
  const stop = async (): Promise<void> => {
    stops.delete(stop)
    await serving
    await app.close()
  }
  stops.add(stop)
  const serving = (async () => {
    while (stops.has(stop)) {
      await serve().catch((error: unknown) => failures.push(error))
      requests++
      await setTimeout(200)
    }
  })()
  const served = async (): Promise<void> => {
    const before = requests
    await expect.poll(() => requests).toBeGreaterThan(before + 1)
    expect(failures).toEqual([])
  }
  return { app, stop, served }
}

type Instance = Awaited<ReturnType<typeof deploy>>

/** Both versions serve for a while, and then the old one stops. */
async function replace(old: Instance, release: number): Promise<Instance> {
  const next = await deploy(release)
  await Promise.all([old.served(), next.served()])
  await old.stop()
  return next
}

async function storedUsers(): Promise<Listed<User>[]> {
  const all = []
  for await (const user of cluster.log.kv<User>('users').list({ confirmed: true })) all.push(user)
  return all
}

test('no request fails, no update is lost, and an erased person stays erased', { timeout: 600_000 }, async () => {
  const secretFile = join(cluster.directory, 'shop.secret')
  expect(await apply(0, '--secret', 'shop', '--out', secretFile)).toBe(0)
  secret = (await readFile(secretFile, 'utf8')).trim()
  await cluster.log.keyring.reload()
  const first: Cipherlog = await open(releases[0]!.schema, { secret })
  for (const name of [...people, 'person-erased', ...Array.from({ length: guests }, (_, i) => `guest-${i}`)])
    visits.set(name, 0)
  await Promise.all(
    [...visits.keys()].map((name) => first.kv('users').put(name, releases[0]!.create(`${name}@example.org`))),
  )
  await first.close()
  expect(await cipherlog('cluster', 'groups', 'on', '--yes')).toBe(0)
  const { group } = (await listGroups(cluster.log)).at(-1)!
  expect(await cipherlog('cluster', 'groups', 'split', String(group))).toBe(0)
  let instance = await deploy(0)

  // A new field. Its backfill is killed, and a person is erased before it runs again.
  expect(await apply(1, '--before')).toBe(0)
  instance = await replace(instance, 1)
  const command = join(import.meta.dirname, '../../../packages/cli/bin/cipherlog.js')
  const words = ['--dir', cluster.directory, 'apply', await fileOf('dying(releases[1], 1300)'), '--after', '--yes']
  const killed = promisify(execFile)(process.execPath, [command, ...words], { env: { ...process.env, ...env } })
  await expect(killed).rejects.toMatchObject({ signal: 'SIGKILL' })
  const halfway = (await storedUsers()).filter(({ name }) => name.startsWith('guest'))
  expect(new Set(halfway.map(({ value }) => value.plan))).toEqual(new Set(['free', undefined]))
  expect(await apply(2, '--before'), 'the field cannot be required yet').toBe(1)
  const [code, erased] = await Promise.all([apply(1, '--after', '--yes'), instance.app.eraseSubject('person-erased')])
  expect(code).toBe(0)
  visits.delete('person-erased')

  // The field becomes required, the rename begins, and the new name gets its unique index.
  for (const release of [2, 3]) {
    expect(await apply(release, '--before')).toBe(0)
    instance = await replace(instance, release)
    expect(await apply(release, '--after', '--yes')).toBe(0)
  }
  const twin = instance.app.kv('users').put('twin', releases[3]!.create('guest-7@example.org'))
  await expect(twin).rejects.toMatchObject({ code: 'ERR_NOT_UNIQUE' })

  // The last release drops the old name and a right. It is rolled back once, which needs no command.
  expect(await apply(4, '--before')).toBe(0)
  instance = await replace(instance, 4)
  expect(await apply(3, '--check')).toBe(0)
  instance = await replace(await replace(instance, 3), 4)
  expect(await apply(4, '--after', '--yes')).toBe(0)
  await instance.served()
  await expect(instance.app.kv('carts').put('a', 1)).rejects.toMatchObject({
    code: expect.stringContaining('GRANT') as string,
  })
  await instance.stop()
  expect(await apply(2, '--check'), 'the data no longer permits this rollback').toBe(1)

  const stored = new Map((await storedUsers()).map(({ name, value }) => [name, value]))
  expect(stored).toEqual(
    new Map(
      Array.from(visits, ([name, count]) => [name, { visits: count, plan: 'free', email: `${name}@example.org` }]),
    ),
  )
  await cluster.log.untilErased(erased)
  const history = []
  for await (const entry of cluster.log.watch({ namespace: 'users', caughtUp: true })) {
    if (entry.caughtUp === true) break
    history.push(entry.value)
  }
  expect(history.length).toBeGreaterThan(4 * guests)
  expect(JSON.stringify(history)).not.toContain('person-erased')
  expect(failures).toEqual([])
})
