/** One restore from a node's folder, a followed backup and a single backup, all of them damaged, in the world of the model test. */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { Prng } from '../../packages/testkit/src/prng.ts'
import { report, runJob } from '../model/runner.ts'
import type { Step } from '../model/scenario.ts'
import { newestRelease } from '../released/releases.ts'
import { unpackSoftware } from '../released/software.ts'

const runMsMax = 600_000
/** Each lies in a group of its own. */
const namespaces = ['people', 'prices', 'sorted']
const names = ['ada', 'ada/1', 'bob', 'søren']

function stepsOf(seed: number, fast: boolean): Step[] {
  const prng = new Prng(seed)
  const by = 'veteran'
  const puts = (subject: string): Step[] =>
    namespaces.map((namespace) => ({ op: 'put', by, namespace, name: `of ${subject}`, subject }))
  const transfers = (): Step[] =>
    namespaces.map((from, i) => ({
      op: 'transaction',
      by,
      actions: [from, namespaces.at(i - 1)].map((namespace) => ({ namespace, name: prng.pick(names), does: 'change' })),
    }))
  return [
    { op: 'split', at: 'prices' },
    { op: 'split', at: 'sorted' },
    ...puts('ada'),
    ...puts('bob'),
    ...transfers(),
    // A base spares only whole tiles.
    ...(fast ? [{ op: 'traffic' }] : []),
    { op: 'erase', by, namespace: prng.pick(namespaces), name: 'of ada', snapshot: true },
    ...transfers(),
    { op: 'backup' },
    // The single backup keeps these values.
    { op: 'eraseSubject', by, subject: 'bob' },
    ...transfers(),
    { op: 'rescue', from: 'damaged mix', survivors: 'one', node: prng.between(0, 2), at: prng.between(0, 8), fast },
    { op: 'replaceNode', node: prng.between(0, 2), times: 1, losesDisk: true, fails: prng.between(0, 2) },
    { op: 'read', by: 'fresh' },
  ]
}

test.each([
  { seed: 1, fast: false },
  { seed: 2, fast: true },
])(
  'three damaged sources give every value and no erased one, the newest release audits the result, and no source is needed later (fast: $fast)',
  async ({ seed, fast }) => {
    const folder = await mkdtemp(join(tmpdir(), 'cipherlog-auditor-'))
    onTestFinished(() => rm(folder, { recursive: true }))
    const { command: auditor } = await unpackSoftware(newestRelease, folder)
    const runs = [{ nodes: 3, rules: 5, steps: stepsOf(seed, fast) }]
    const without = ['restored', 'keptKeyring', 'export', 'kit']
    for await (const result of runJob({ runs, auditor, without })) {
      expect(result.failures, report(result)).toEqual([])
      expect(result.taken).toEqual(runs[0]!.steps.map(({ op }) => op))
      expect(result.fastRestores.withBase).toBe(fast ? 1 : 0)
    }
  },
  runMsMax,
)
