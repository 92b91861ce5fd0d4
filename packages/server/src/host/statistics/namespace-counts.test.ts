import { setImmediate } from 'node:timers/promises'
import { encode, silentLogger, timed } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { commandBundle, leafKinds, leafRecord, signedCommandBundle, verdicts } from '@cipherlog/format'
import { expect, test } from 'vitest'
import { NamespaceCounts, namespacesMax, type CountedLeaf, type CountedTrail } from './namespace-counts.ts'

type Command = readonly [namespace: string, bytes: number, verdict?: number]
const id = new Uint8Array(16)
const start = 600_000

/** A log whose leaves are bundles. A leaf without commands stands for a batch record. */
function logWith(...bundles: (readonly Command[])[]) {
  const leaves = bundles.map((commands, leafIndex) => ({
    leafIndex,
    logTime: start,
    verdicts: commands.map(([, , verdict = verdicts.applied]) => verdict),
    heads: commands.map(([namespace, bytes]) => ({
      namespace,
      op: 'put',
      keyset: id,
      keyEpoch: 1,
      suite: 1,
      commandId: id,
      ciphertext: { sha256: new Uint8Array(32), bytes },
    })),
  })) satisfies CountedLeaf[]
  const signedOf = (index: number): Uint8Array => {
    const sender = { cluster: new Uint8Array(32), group: id, generation: 0, registry: 0, client: id, session: 1 }
    const { heads } = leaves[index]!
    const bundle = encode(commandBundle, { version: 1, ...sender, firstSequence: 1, auth: 1, heads })
    return encode(signedCommandBundle, [bundle, new Uint8Array(64)])
  }
  const reads: number[] = []
  const trail = {
    size: leaves.length,
    trailFrom: 0,
    isArchived: () => false,
    readSigned: (index) => Promise.resolve(signedOf(index)),
    readEntry(index) {
      reads.push(index)
      const { heads, logTime, verdicts } = leaves[index]!
      if (heads.length === 0) return Promise.resolve(Uint8Array.of(0xa9, 1, leafKinds.batchRecord))
      const record = { group: id, logIndex: index, logTime, digest: sha256(signedOf(index)), verdicts }
      return Promise.resolve(encode(leafRecord, { kind: leafKinds.commandBundle, ...record }))
    },
  } satisfies CountedTrail
  const time = { now: start }
  const after = (_ms: number, run: () => void) => {
    queueMicrotask(run)
    return () => {}
  }
  const clock = timed({ now: () => time.now, monotonic: () => time.now, after })
  const counts = new NamespaceCounts({ clock, logger: silentLogger })
  const ask = (other: Partial<CountedTrail> = {}) => counts.answer(new Map([['log', { ...trail, ...other }]])).logs[0]!
  const askTwice = async (other?: Partial<CountedTrail>) => {
    ask(other)
    await setImmediate()
    return ask(other)
  }
  const apply = (...indexes: number[]) => indexes.forEach((index) => counts.applied('log', leaves[index]!))
  return { leaves, trail, reads, time, counts, ask, askTwice, apply }
}

const mixed: Command[][] = [
  [['a', 10]],
  [],
  [
    ['a', 20],
    ['b', 100],
    ['a', 30],
  ],
  [
    ['unknown', 5, verdicts.grant],
    ['b', 7, verdicts.prepared],
  ],
  [],
  [['b', 7]],
]
const ofMixed = [
  { name: 'b', commands: 2, bytes: 107 },
  { name: 'a', commands: 3, bytes: 60 },
]

test.each([
  ['were all applied here', [0, 2, 3, 5], []],
  ['were all there before the start', [], [5, 4, 3, 2, 1, 0]],
  ['were partly there before the start', [3, 5], [2, 1, 0]],
  ['came in a snapshot between two others', [0, 5], [4, 3, 2, 1, 0]],
  ['came in a snapshot at the end', [0], [5, 4, 3, 2, 1, 0]],
])('each applied command counts once if the leaves %s', async (_, applied, read) => {
  const { apply, askTwice, reads } = logWith(...mixed)
  apply(...applied)
  await setImmediate()
  expect(reads).toEqual([])
  expect(await askTwice()).toMatchObject({ leaves: 6, uncountedLeaves: 0, isCounting: false, namespaces: ofMixed })
  expect(reads).toEqual(read)
})

test.each([{ isArchived: (leaf: number) => leaf < 2 }, { trailFrom: 2 }])(
  'leaves that are not on disk are not counted: %o',
  async (other) => {
    const { ask, askTwice } = logWith(...mixed)
    expect(ask(other)).toMatchObject({ uncountedLeaves: 6, isCounting: true })
    const namespaces = [{ bytes: 107 }, { bytes: 50 }]
    expect(await askTwice(other)).toMatchObject({ uncountedLeaves: 2, isCounting: false, namespaces })
  },
)

test('counting resumes at the leaf whose read failed', async () => {
  const { trail, askTwice } = logWith(...mixed)
  const readSigned = (index: number) => (index === 2 ? Promise.reject(new Error('closed')) : trail.readSigned(index))
  expect(await askTwice({ readSigned })).toMatchObject({ uncountedLeaves: 3 })
  await setImmediate()
  expect(await askTwice()).toMatchObject({ uncountedLeaves: 0, namespaces: ofMixed })
})

test('counting ends when nobody has asked for a minute, and when the node stops', async () => {
  const idle = logWith(...mixed)
  idle.ask()
  idle.time.now += 60_001
  await setImmediate()
  expect(idle.reads).toEqual([5])
  const stopped = logWith(...mixed)
  stopped.ask()
  await stopped.counts.stop()
  expect(stopped.reads).toEqual([5])
})

test('the rate covers the last minute of log time', () => {
  const sixty = Array.from({ length: 60 }, (): Command => ['a', 1])
  const { leaves, counts, time, ask } = logWith(sixty, sixty, sixty)
  const times = [start - 3_600_000, start - 1, start + 1]
  for (const [i, leaf] of leaves.entries()) counts.applied('log', { ...leaf, logTime: times[i]! })
  const rates = [15_000, 60_000, 90_000, 120_000].map((ms) => {
    time.now = start + ms
    return ask().namespaces[0]!.commandsPerSecond
  })
  expect(rates).toEqual([1.75, 1, 0.5, 0])
})

test('an answer names only the largest namespaces of a log', () => {
  const { leaves, apply, ask } = logWith(
    ...Array.from({ length: namespacesMax + 1 }, (_, i) => [[`n${i}`, i + 1] as const]),
  )
  apply(...leaves.keys())
  const { namespaces, omittedNamespaces } = ask()
  expect([namespaces.length, namespaces.at(-1)!.name, omittedNamespaces]).toEqual([namespacesMax, 'n1', 1])
})
