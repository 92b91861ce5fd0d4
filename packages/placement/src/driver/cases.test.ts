/**
 * Each file under cases/ is a view of a cluster with the plan that belongs to it. Fields that a file leaves out are those
 * of `node` and `group` below, and every group has been watched for a day.
 *
 * `CASES=write` writes what the driver answers now into the files: read the difference before you commit it.
 */
import { globSync, readFileSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { format } from 'oxfmt'
import { expect, test } from 'vitest'
import { plan } from './plan.ts'
import type { PlacementSettings } from './settings.ts'
import type { ClusterView, GroupView, Memory, NodeView, Plan } from './view.ts'

interface Case {
  readonly about: string
  readonly settings?: Partial<PlacementSettings>
  readonly spreading?: boolean
  readonly nodes: readonly (Partial<NodeView> & { readonly id: string; readonly silentMs?: number })[]
  readonly groups: readonly (Partial<GroupView> & {
    readonly id: string
    readonly coldMs?: number
    readonly isOnePartition?: boolean
  })[]
  readonly plan: Omit<Plan, 'memory'>
}

const nowMs = 2 * 86_400_000
const node = { zone: 'a', freeBytes: 2 ** 40 }
const group = {
  from: '00',
  to: 'ff',
  leaderLoad: 0.1,
  followerLoad: 0.05,
  stateBytes: 1e8,
  diskBytes: 1e9,
  splitAt: '80',
}

function viewOf({ nodes, groups, spreading = false }: Case): ClusterView {
  const memory: Memory = {
    spreading,
    groups: Object.fromEntries(
      groups.map(({ id, coldMs }) => [
        id,
        { sinceMs: nowMs - 86_400_000, ...(coldMs === undefined ? {} : { coldSinceMs: nowMs - coldMs }) },
      ]),
    ),
  }
  return {
    nowMs,
    nodes: nodes.map(({ silentMs = 0, ...own }) => ({ ...node, seenMs: nowMs - silentMs, ...own })),
    groups: groups.map(({ coldMs: _, isOnePartition = false, ...own }) => {
      const { members = ['n1', 'n2', 'n3'] } = own
      const { splitAt, ...whole } = group
      return { ...whole, ...(isOnePartition ? {} : { splitAt }), members, leader: members[0]!, ...own }
    }),
    memory,
  }
}

const files = globSync(join(import.meta.dirname, 'cases/*.json')).toSorted()

test.each(files.map((file) => [basename(file, '.json'), file]))('%s', async (_, file) => {
  const read = JSON.parse(readFileSync(file, 'utf8')) as Case
  const { memory: _memory, ...answer } = plan(viewOf(read), read.settings)
  if (process.env['CASES'] === 'write') {
    const text = JSON.stringify({ ...read, plan: answer })
    writeFileSync(file, (await format(file, text, { printWidth: 120 })).code)
  }
  expect(answer).toEqual((JSON.parse(readFileSync(file, 'utf8')) as Case).plan)
})

test('the list of cases is not empty', () => expect(files.length).toBeGreaterThan(15))
