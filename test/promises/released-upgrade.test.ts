/**
 * Promise to those who upgrade: a cluster of the newest release takes writes while its nodes change to this version, and back.
 * `long/released.test.ts` changes all nodes in every order.
 */
import type { Cipherlog } from '@cipherlog/client'
import { rulesVersionMax } from '@cipherlog/registry'
import { seed } from '@cipherlog/testkit/seed'
import { afterEach, expect, test } from 'vitest'
import { newestRelease } from '../released/releases.ts'
import { allows } from '../released/software.ts'
import { MixedCluster, orders } from '../support/mixed-cluster.ts'

let mixed: MixedCluster | undefined
afterEach(() => mixed?.close())

/** An erasure holds from its own position, whichever version leads. */
async function eraseAndWriteAgain(log: Cipherlog): Promise<void> {
  const kv = log.kv('upgrade-registers')
  await kv.put('old', 'before', { subject: 'ada' })
  await log.eraseSubject('ada')
  expect(await kv.get('old')).toBeUndefined()
  await (await kv.put('old', 'after', { subject: 'ada' })).receipt()
  expect((await kv.get('old'))?.value).toBe('after')
}

test(`from ${newestRelease.version} with groups, all nodes are upgraded one by one under writes, and the first goes back once (seed ${seed})`, async () => {
  const cluster = (mixed = await MixedCluster.start(seed))
  await cluster.split()
  await cluster.command('namespaces', 'create', 'accounts', '--machine', 'kv')
  const { log } = cluster
  await log.view.refresh()
  const pair = [log.kv('accounts'), log.kv('upgrade-registers')]
  const hasOlderRules = log.view.current.registry.rulesVersion < rulesVersionMax
  const raise = () => cluster.command('cluster', 'rules', String(rulesVersionMax), '--yes')
  const [first, second, third] = orders[seed % orders.length]!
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
}, 900_000)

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
