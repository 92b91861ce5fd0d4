import { emptyBytes, encode, toHex } from '@cipherlog/core'
import { successorStart, type GroupEntry } from '@cipherlog/format'
import type { Successor } from '@cipherlog/machine'
import { cosignerSetOf, idOf } from '@cipherlog/testkit/paper-keys'
import { describe, expect, it } from 'vitest'
import { electsWithout, nextStep, type NodeView, type RunningLog } from './group-steps.ts'

const idOfGroup = (number: number): Uint8Array => new Uint8Array(16).fill(number)
const nameOf = (number: number): string => toHex(idOfGroup(number))

/** Group `number` in the directory. */
function entry(number: number, names: readonly string[], more: Partial<GroupEntry> = {}): GroupEntry {
  const members = cosignerSetOf([...names])
  return { number, group: idOfGroup(number), generation: number, height: number, from: emptyBytes, members, ...more }
}

/** A log with 10 leaves, which has successors or serves. */
function log(number: number, successors: readonly Successor[] = [], publishedSize = 10): [string, RunningLog] {
  return [nameOf(number), { ledger: { origin: `log ${number}`, successors }, replica: { publishedSize } }]
}

/** Group `number`, which succeeds others. */
function successor(number: number, names: readonly string[], ...before: readonly number[]): Successor {
  const digest = new Uint8Array(32)
  const start = encode(successorStart, {
    version: 2,
    cluster: digest,
    group: idOfGroup(number),
    generation: number,
    height: number,
    from: emptyBytes,
    order: number,
    registryHead: { number: 1, digest },
    startedAt: 0,
    predecessors: before.map((each) => ({ origin: `log ${each}`, end: { treeSize: 10, rootHash: digest } })),
  })
  return { group: idOfGroup(number), start, members: cosignerSetOf([...names]), addresses: [], cellCount: 0 }
}

const move = (number: number, comes: string) => ({
  order: { number, change: { type: 'move' as const, comes: idOf(comes) } },
})

/** The next step of node r1, as a line. */
function stepOf(view: Partial<NodeView>): string {
  const nothing = new Map<string, never>()
  const whole = {
    selfId: toHex(idOf('r1')),
    entries: [],
    running: nothing,
    joining: nothing,
    left: nothing,
    lacking: nothing,
  }
  const step = nextStep({ ...whole, ...view })
  if (step?.type === 'begin') {
    const from = step.before.map(({ ledger }) => ledger.origin).join(' and ')
    return `begin ${step.successor.group[0]} after ${from}`
  }
  return step?.type === 'join' ? `take ${step.entry.number}` : (step?.type ?? 'none')
}

const all = ['r1', 'r2', 'r3']
const others = ['r2', 'r3', 'r4']

describe('the next step of a node', () => {
  const ended = successor(1, all, 0)
  const first = new Map([log(0, [ended])])

  it('starts a group once the end of its predecessor is published', () => {
    expect(stepOf({ running: first })).toBe('begin 1 after log 0')
    expect(stepOf({ running: new Map([log(0, [ended], 9)]) })).toBe('wait')
    expect(stepOf({ running: new Map([log(0, [successor(1, others, 0)])]) })).toBe('none')
    expect(stepOf({ running: new Map([...first, log(1)]) })).toBe('none')
    expect(stepOf({ running: first, joining: new Set([nameOf(1)]) })).toBe('none')
  })

  it('starts a merged group from both of its predecessors', () => {
    const merged = successor(3, all, 1, 2)
    const both = (size: number) => new Map([log(0), log(1, [merged]), log(2, [], size)])
    expect(stepOf({ running: both(10) })).toBe('begin 3 after log 1 and log 2')
    expect(stepOf({ running: both(9) })).toBe('wait')
    expect(stepOf({ running: new Map([log(0), log(1, [merged])]) })).toBe('none')
    const entries = [entry(0, all), entry(1, all, { successors: [idOfGroup(3)] }), entry(3, all)]
    expect(stepOf({ running: new Map([log(0), log(1, [merged])]), entries })).toBe('take 3')
  })

  it('fetches a group if its members already have it, or if its data is missing locally', () => {
    const entries = [entry(0, all, { successors: [idOfGroup(1)] }), entry(1, others)]
    expect(stepOf({ running: first, entries })).toBe('none')
    expect(stepOf({ running: first, entries: [entries[0]!, entry(1, others, move(4, 'r1'))] })).toBe(
      'begin 1 after log 0',
    )
    const late = new Map([log(0, [successor(1, others, 0)])])
    expect(stepOf({ running: late, entries: [entries[0]!, entry(1, others, move(4, 'r1'))] })).toBe('take 1')
    expect(stepOf({ running: late, entries: [entries[0]!, entry(1, others, move(4, 'r5'))] })).toBe('none')
    expect(stepOf({ running: first, entries: [entries[0]!, entry(1, all)], lacking: new Set([nameOf(1)]) })).toBe(
      'take 1',
    )
  })

  it('waits for its own replica of the predecessor, through any number of splits', () => {
    const chain = [0, 1, 2].map((number) => entry(number, all, { successors: [idOfGroup(number + 1)] }))
    const entries = [...chain, entry(3, all)]
    // The root log here has not ended yet, and the others will follow from it.
    expect(stepOf({ running: new Map([log(0)]), entries })).toBe('none')
    // Somewhere in between the data are missing, or belong to other nodes.
    expect(stepOf({ running: first, entries, lacking: new Set([nameOf(1)]) })).toBe('take 1')
    expect(stepOf({ running: first, entries, left: new Map([[nameOf(1), 1]]) })).toBe('take 3')
    const moved = [chain[0]!, entry(1, others, { successors: [idOfGroup(2)] }), ...entries.slice(2)]
    expect(stepOf({ running: first, entries: moved })).toBe('take 3')
  })

  it('never restarts a group that it has left, and rejoins only on a later order', () => {
    const left = new Map([[nameOf(1), 5]])
    const stepWith = (each: GroupEntry) => stepOf({ running: first, left, entries: [entry(0, all), each] })
    expect(stepOf({ running: first, left })).toBe('none')
    // After a restart the root log may show an older directory for a while.
    expect(stepWith(entry(1, all))).toBe('none')
    expect(stepWith(entry(1, others, move(5, 'r1')))).toBe('none')
    expect(stepWith(entry(1, others, move(6, 'r4')))).toBe('none')
    expect(stepWith(entry(1, others, move(6, 'r1')))).toBe('take 1')
  })
})

it('a removed node is needed until a majority of a serving group has applied its removal', () => {
  const members = ['r2', 'r3', 'r4']
  expect([0, 1, 2].map((reports) => electsWithout(entry(1, members), reports))).toEqual([false, false, true])
  expect(electsWithout(entry(1, [...members, 'r5']), 2)).toBe(false)
  expect(electsWithout(entry(1, members, { successors: [idOfGroup(2)] }), 0)).toBe(true)
})
