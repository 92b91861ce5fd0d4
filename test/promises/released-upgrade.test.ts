/**
 * Promise to those who upgrade: a cluster takes writes while a node changes from a release to this version and back.
 * A pull request tests the newest release, and the long form all of them. `long/released.test.ts` changes all nodes, in every order.
 */
import type { Cipherlog } from '@cipherlog/client'
import { errorCode } from '@cipherlog/core'
import { rulesVersionMax } from '@cipherlog/registry'
import { seed } from '@cipherlog/testkit/seed'
import { afterEach, expect, test } from 'vitest'
import { byForm } from '../../packages/testkit/src/long-form.fixture.ts'
import { firstRelease, releases } from '../released/releases.ts'
import { allows } from '../released/software.ts'
import { MixedCluster, orders } from '../support/mixed-cluster.ts'

const node = 1 + (seed % 3)

let mixed: MixedCluster | undefined
afterEach(() => mixed?.close())

/** Replicas that do not know a call say so, or the client does without it. */
async function useFirstRelease(log: Cipherlog): Promise<void> {
  const kv = log.kv('upgrade-registers')
  const { position } = await kv.put('old', 1)
  const calls: Record<string, () => Promise<unknown>> = {
    ERR_UNIMPLEMENTED: () => kv.page(),
    'ERR_UNIMPLEMENTED, history': () => kv.history('old').next(),
    'ERR_UNIMPLEMENTED, an older value': () => kv.get('old', { at: position }),
    'ERR_POLICY_RULES, a condition': () => kv.put('old', 2, { ifAbsent: true }),
    'ERR_POLICY_RULES, expiry': () => kv.put('old', 2, { expiresIn: '1h' }),
  }
  for (const [name, call] of Object.entries(calls)) {
    expect(await call().catch(errorCode), name).toBe(name.split(',')[0])
  }
  const many = await Promise.all(Array.from({ length: 50 }, () => kv.get('old')))
  expect(many.map((read) => read?.value)).toEqual(many.map(() => 1))
  const seen: unknown[] = []
  for await (const { name } of log.watch({ namespace: kv.namespace, until: position })) seen.push(name)
  expect(seen.at(-1)).toBe('old')
}

/** Under rules 3 the SDK alone makes an erasure hold from its own position, whichever version leads. */
async function eraseAndWriteAgain(log: Cipherlog): Promise<void> {
  const kv = log.kv('upgrade-registers')
  await kv.put('old', 'before', { subject: 'ada' })
  await log.eraseSubject('ada')
  expect(await kv.get('old')).toBeUndefined()
  await (await kv.put('old', 'after', { subject: 'ada' })).receipt()
  expect((await kv.get('old'))?.value).toBe('after')
}

test.each(byForm([], releases.slice(0, 2)))(
  `an upgrade of one node from $name, and its downgrade, cause no loss or outage (seed ${seed})`,
  async (release) => {
    mixed = await MixedCluster.start(release, seed)
    await (release === firstRelease ? useFirstRelease(mixed.log) : eraseAndWriteAgain(mixed.log))
    await mixed.change(node)
    if (release !== firstRelease) await eraseAndWriteAgain(mixed.log)
    // One replica that knows the call is enough.
    const page = () => mixed!.log.kv('upgrade-registers').page()
    const listed = () => page().then(({ entries }) => entries.map(({ name }) => name), errorCode)
    await expect.poll(listed).toContain('old')
    // A confirmed read needs a quorum that knows the call.
    const confirmed = mixed.log.kv('upgrade-registers').get('old', { confirmed: true })
    expect(await confirmed.catch(errorCode)).toBe('ERR_UNIMPLEMENTED')
    await mixed.change(node)
    await mixed.finish()
  },
  900_000,
)

test.each(byForm(releases.slice(-1), releases.slice(2)))(
  `from $name with groups, all nodes are upgraded one by one, and newer rules wait for the last (seed ${seed})`,
  async (release) => {
    const cluster = (mixed = await MixedCluster.start(release, seed))
    await cluster.split()
    await cluster.command('namespaces', 'create', 'accounts', '--machine', 'kv')
    const { log } = cluster
    await log.view.refresh()
    const pair = [log.kv('accounts'), log.kv('upgrade-registers')]
    const hasOlderRules = log.view.current.registry.rulesVersion < rulesVersionMax
    const raise = () => cluster.command('cluster', 'rules', String(rulesVersionMax), '--yes')
    const [first, second, third] = orders[seed % orders.length]!
    // The first node also goes back once.
    for (const [step, each] of [first!, first!, first!, second!, third!].entries()) {
      await cluster.change(each)
      await log.transaction((tx) => pair.forEach((kv) => tx.put(kv, 'step', step)))
      for (const kv of pair) expect((await kv.get('step', { confirmed: true }))?.value).toBe(step)
      await eraseAndWriteAgain(log)
      if (each !== second) continue
      if (hasOlderRules) await expect(raise()).rejects.toThrow('ERR_RULES_UNSUPPORTED')
      // `doctor` may end with 1 for another finding, such as a late backup.
      expect(await cluster.command('doctor').then(JSON.stringify, String)).toContain('versions-differ')
    }
    await cluster.finish(async () => {
      if (hasOlderRules) await expect.poll(() => raise().catch(String)).toMatchObject({ rulesVersion: rulesVersionMax })
      await eraseAndWriteAgain(log)
    })
  },
  900_000,
)

test('a release uses the libraries here only if its package.json allows them', () => {
  const allowed = (range: string): string[] =>
    ['0.0.3', '0.0.4', '0.2.1', '0.2.3', '0.3.0', '1.2.3', '1.3.0', '2.0.0'].filter((version) => allows(range, version))
  expect(allowed('^1.2.3')).toEqual(['1.2.3', '1.3.0'])
  expect(allowed('^1.2.4')).toEqual(['1.3.0'])
  expect(allowed('^0.2.2')).toEqual(['0.2.3'])
  expect(allowed('^0.0.3')).toEqual(['0.0.3'])
  expect(allowed('1.2.3')).toEqual(['1.2.3'])
  expect(allowed('>=1')).toEqual(['1.2.3', '1.3.0', '2.0.0'])
  expect(allowed('>=0.2.3 <1.3.0')).toEqual(['0.2.3', '0.3.0', '1.2.3'])
})
