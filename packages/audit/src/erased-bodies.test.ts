import { decode, encode } from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import {
  commandArguments,
  keyEnvelope,
  leafKinds,
  suites,
  verdicts,
  type CommandBundle,
  type CommandHead,
  type VerifiedLeaf,
} from '@cipherlog/format'
import { expect, test } from 'vitest'
import { ErasedBodies } from './erased-bodies.ts'
import { Remarks } from './report.ts'

const id = new Uint8Array(16)
const put = (key: number | undefined): CommandHead => ({
  namespace: 'orders',
  op: 'put',
  keyset: id,
  keyEpoch: 1,
  suite: suites.hpkeXwing,
  commandId: id,
  ...(key === undefined ? {} : { key: Uint8Array.of(key) }),
})
const bundleOf = (...heads: CommandHead[]): CommandBundle => ({ generation: 0, heads }) as CommandBundle
const { applied, rejected } = { applied: verdicts.applied, rejected: 1 }

function see(
  bodies: ErasedBodies,
  index: number,
  bundle: CommandBundle,
  decided: number[],
  zeroed: number[],
  logTime: number,
): void {
  const states = bundle.heads.map((_, command) => (zeroed.includes(command) ? 'zeros' : 'intact'))
  const leaf: Partial<VerifiedLeaf> = {
    kind: leafKinds.commandBundle,
    entry: new Uint8Array(0),
    bundle,
    decided,
    bodies: states,
    logTime,
  }
  bodies.see(index, leaf as VerifiedLeaf)
}

/** What an audit says of missing bodies: of key 1 in leaf 3, and of another command. */
function audited(hasRetention: boolean, other: CommandHead, verdict: number, last: CommandHead): string[] {
  const bodies = new ErasedBodies()
  see(bodies, 3, bundleOf(put(1), other), [applied, verdict], [0, 1], 0)
  see(bodies, 5, bundleOf(put(1), last), [applied, applied], [], 0)
  if (hasRetention)
    bodies.retention.seeEvent({ type: 'setRetention', namespace: 'orders', retention: { keepMs: 0 } }, 0)
  const remarks = new Remarks()
  bodies.finish(remarks, false)
  return [...remarks.problems, ...remarks.findings].map(
    ({ code, message }) => `${code} ${/^\d+|command \d/.exec(message)?.[0]}`,
  )
}

test('a replaced value may be missing from a namespace with retention, but the newest value may not', () => {
  expect(audited(true, put(2), applied, put(2))).toEqual(['erased 2'])
  expect(audited(true, put(2), applied, put(3))).toEqual(['ERR_AUDIT_BODY command 1', 'erased 1'])
  expect(audited(true, put(2), applied, { ...put(2), op: 'check' })).toEqual(['ERR_AUDIT_BODY command 1', 'erased 1'])
  // Nothing replaces these.
  expect(audited(true, put(2), rejected, put(3))).toEqual(['erased 2'])
  expect(audited(true, put(undefined), applied, put(3))).toEqual(['erased 2'])
  expect(audited(true, { ...put(2), op: 'delete' }, applied, put(3))).toEqual(['erased 2'])
  expect(audited(false, put(2), applied, put(2))).toEqual(['ERR_AUDIT_BODY command 0', 'ERR_AUDIT_BODY command 1'])
})

test('an erasure explains missing bodies in earlier logs, but not in later ones', () => {
  const erase = { ...put(1), op: 'erase' }
  const problemsWith = (generation: number): string[] => {
    const bodies = new ErasedBodies()
    see(bodies, 30, { ...bundleOf(put(1)), generation: 2 }, [applied], [0], 0)
    see(bodies, 4, { ...bundleOf(erase), generation }, [applied], [], 0)
    const remarks = new Remarks()
    expect(bodies.finish(remarks, false)).toBe(generation > 2 ? 1 : 0)
    return remarks.problems.map(({ code }) => code)
  }
  expect([problemsWith(5), problemsWith(1)]).toEqual([[], ['ERR_AUDIT_BODY']])
})

test('an erasure listed by a restore explains missing bodies in earlier logs, but not in later ones', () => {
  const envelope = new Uint8Array(32).fill(7)
  const bodies = new ErasedBodies()
  see(bodies, 1, { ...bundleOf(put(1)), generation: 2 }, [applied], [0], 0)
  see(bodies, 1, { ...bundleOf(put(1)), generation: 3 }, [applied], [0], 0)
  see(bodies, 2, { ...bundleOf({ ...put(undefined), envelope }), generation: 2 }, [applied], [0], 0)
  bodies.seeListed(3, { names: [['orders', Uint8Array.of(1)]], subjects: [Uint8Array.of(5)] })
  const remarks = new Remarks()
  expect(bodies.finish(remarks, false)).toBe(1)
  expect(remarks.problems.map(({ where }) => where)).toEqual(['generation 3, leaf 1', 'generation 2, leaf 2'])
})

test('the erasure of a partition explains only the earlier bodies of that partition in its namespace', () => {
  const inPartition = { ...put(1), key: new Uint8Array(49) }
  const others = [
    { ...inPartition, namespace: 'other' },
    { ...put(1), key: new Uint8Array(33) },
    { ...put(1), key: new Uint8Array(49).fill(1) },
  ]
  const unexplained = (args: Uint8Array | undefined, verdict: number, listedBy?: number): number[] => {
    const bodies = new ErasedBodies()
    const heads = [
      inPartition,
      { ...put(1), op: 'append', key: id },
      ...others,
      { ...put(1), op: 'erase', key: id, args },
      inPartition,
    ]
    see(
      bodies,
      3,
      bundleOf(...heads),
      heads.map(({ op }) => (op === 'erase' ? verdict : applied)),
      [0, 1, 2, 3, 4, 6],
      0,
    )
    if (listedBy !== undefined) bodies.seeListed(listedBy, { names: [], subjects: [], partitions: [['orders', id]] })
    return Array.from(bodies.unexplained(false), ({ command }) => command)
  }
  const whole = encode(commandArguments, { subject: id })
  expect(unexplained(whole, applied)).toEqual([2, 3, 4, 6])
  expect(unexplained(whole, rejected, 1)).toEqual([2, 3, 4])
  expect(unexplained(whole, rejected, 0)).toEqual([0, 1, 2, 3, 4, 6])
  expect(unexplained(undefined, applied)).toEqual([0, 1, 2, 3, 4, 6])
})

const wholeRange = { range: { from: new Uint8Array(0) }, rootGeneration: 0 }
const subject = Uint8Array.of(9)
const fixed = encode(keyEnvelope, {
  cluster: new Uint8Array(32),
  client: id,
  keyset: id,
  keyEpoch: 1,
  subject,
  commit: new Uint8Array(32),
})
const steps = {
  envelope: { ...put(undefined), op: 'envelope', args: fixed },
  erase: { ...put(undefined), op: 'erase', args: encode(commandArguments, { subject }) },
  missing: { ...put(1), envelope: labelledHash(labels.envelopeId, fixed) },
}

test.each([
  ['an envelope from before the erasure', ['envelope erase end missing end'], true],
  ['an envelope in the batch of the erasure', ['erase envelope missing end'], true],
  ['an erased envelope that another group got later', ['envelope erase end', 'envelope missing end'], true],
  ['an envelope behind the batch of the erasure', ['erase end envelope missing end'], false],
  ['an envelope of a later log', ['erase end', 'envelope missing end'], false],
])(
  'a missing body after the erasure of its subject counts as erased or as a problem, under %s',
  (_name, logs, isErased) => {
    const bodies = new ErasedBodies()
    for (const [generation, log] of logs.entries()) {
      for (const [leaf, step] of log.split(' ').entries()) {
        if (step === 'end') bodies.seeBatchEnd(leaf)
        else {
          const bundle = { ...bundleOf(steps[step as keyof typeof steps]), generation }
          see(bodies, leaf, bundle, [applied], step === 'missing' ? [0] : [], 0)
        }
      }
    }
    const remarks = new Remarks()
    expect([bodies.finish(remarks, false), remarks.problemCount]).toEqual(isErased ? [1, 0] : [0, 1])
  },
)

test('a value that was replaced after a restore may be missing, although the newer trail is read first', () => {
  const bodies = new ErasedBodies()
  bodies.isBeforeOlderTrails = true
  see(bodies, 2, { ...bundleOf(put(1)), generation: 1 }, [applied], [], 0)
  bodies.isBeforeOlderTrails = false
  bodies.retention.seeEvent({ type: 'setRetention', namespace: 'orders', retention: { keepMs: 0 } }, 0)
  see(bodies, 8, bundleOf(put(1), put(2)), [applied, applied], [0, 1], 0)
  const remarks = new Remarks()
  bodies.finish(remarks, false)
  expect(remarks.problems.map(({ message }) => /command \d/.exec(message)?.[0])).toEqual(['command 1'])
})

type Step = [day: number, what: CommandHead | 'rules 5' | 'end' | { keepDays: number | undefined }]
const dayMs = 86_400_000
const inPartition = { ...put(undefined), op: 'append', key: id }
const [append, deletion] = [put(undefined), { ...put(1), op: 'delete' }]
const expiring = { ...put(1), args: encode(commandArguments, { expiry: { type: 'after', ms: 20 * dayMs } }) }

/** Whether an audit accepts that the body of the first command is missing from a namespace that began with 7 days. */
function accepts(...steps: Step[]): boolean {
  const bodies = new ErasedBodies()
  let zeroed = [0]
  for (const [leaf, [day, what]] of [[0, { keepDays: 7 }] as Step, ...steps].entries()) {
    const logTime = day * dayMs
    if (typeof what === 'string') bodies.retention.seeBatch({ logTime, rulesVersion: what === 'end' ? 4 : 5 })
    else if ('keepDays' in what) {
      const retention = what.keepDays === undefined ? {} : { keepMs: what.keepDays * dayMs }
      bodies.retention.seeEvent({ type: 'setRetention', namespace: 'orders', retention }, logTime)
    } else {
      see(bodies, leaf, bundleOf(what), [applied], zeroed, logTime)
      zeroed = []
    }
  }
  const remarks = new Remarks()
  bodies.finish(remarks, false)
  return remarks.problemCount === 0
}

test.each<[string, number, Step[]]>([
  ['a record', 8, [[1, append]]],
  [
    'a record in a partition',
    8,
    [
      [0, 'rules 5'],
      [1, inPartition],
      [5, inPartition],
    ],
  ],
  ['a deletion', 8, [[1, deletion]]],
  [
    'a record after the retention was raised',
    31,
    [
      [1, append],
      [2, { keepDays: 30 }],
    ],
  ],
  [
    'a record after the retention was lowered',
    3,
    [
      [1, append],
      [2, { keepDays: 2 }],
    ],
  ],
  [
    'a replaced value',
    27,
    [
      [0, 'rules 5'],
      [1, put(1)],
      [20, put(1)],
      [25, put(1)],
    ],
  ],
  [
    'a deleted value',
    27,
    [
      [0, 'rules 5'],
      [1, put(1)],
      [20, deletion],
    ],
  ],
  [
    'an expired value',
    28,
    [
      [0, 'rules 5'],
      [1, expiring],
    ],
  ],
  [
    'a value that was replaced after the rules were raised',
    27,
    [
      [1, put(1)],
      [19, 'rules 5'],
      [20, put(1)],
    ],
  ],
  [
    'a value that an earlier release has dropped',
    8,
    [
      [1, put(1)],
      [3, put(1)],
    ],
  ],
  ['an expired value that an earlier release has dropped', 21, [[1, expiring]]],
])('%s may be missing from day %i on, and not before', (_name, day, steps) => {
  expect([accepts(...steps, [day - 0.01, 'end']), accepts(...steps, [day, 'end'])]).toEqual([false, true])
})

test('a body may be missing if it was dropped before the rules were raised, or under an earlier retention', () => {
  expect(accepts([1, put(1)], [20, put(1)], [21, 'rules 5'])).toBe(true)
  expect(accepts([1, append], [9, { keepDays: undefined }], [99, 'end'])).toBe(true)
  expect(accepts([3, append], [9, { keepDays: undefined }], [99, 'end'])).toBe(false)
})

test.each([undefined, id])('a new append must not be missing from a namespace with retention (partition %o)', (key) => {
  const [old, fresh] = [1, 30].map((day) => accepts([0, 'rules 5'], [day, { ...inPartition, key }], [31, 'end']))
  expect([old, fresh]).toEqual([true, false])
})

test('a restore that lists a partition id as an erased name explains no missing append', () => {
  const bodies = new ErasedBodies()
  see(bodies, 3, bundleOf(inPartition), [applied], [0], 0)
  bodies.seeListed(1, { names: [['orders', id]], subjects: [] })
  const remarks = new Remarks()
  bodies.finish(remarks, false)
  expect(remarks.problems.map(({ code }) => code)).toEqual(['ERR_AUDIT_BODY'])
})

test.each(['a command', 'a restore'])(
  'the erasure of a subject by %s explains missing bodies in the predecessors of its group, but not in other groups',
  (by) => {
    const bodies = new ErasedBodies()
    // Group 1 is split into 2 and 3, and 3 into 4 and 5.
    for (const [i, predecessor] of [0, 1, 1, 3, 3].entries()) bodies.seeGroup(i + 1, [predecessor], wholeRange)
    for (const generation of [0, 1, 2, 3, 4]) {
      const args = encode(keyEnvelope, { ...decode(keyEnvelope, fixed), commit: new Uint8Array(32).fill(generation) })
      const heads = [
        { ...steps.envelope, args },
        { ...put(generation), envelope: labelledHash(labels.envelopeId, args) },
      ]
      see(bodies, 1, { ...bundleOf(...heads), generation }, [applied, applied], [1], 0)
    }
    if (by === 'a restore') bodies.seeListed(5, { names: [], subjects: [subject] })
    else see(bodies, 1, { ...bundleOf(steps.erase), generation: 5 }, [applied], [], 0)
    const remarks = new Remarks()
    expect(bodies.finish(remarks, false)).toBe(3)
    expect(remarks.problems.map(({ where }) => where)).toEqual(['generation 2, leaf 1', 'generation 4, leaf 1'])
  },
)

test.each([
  [10, 0],
  [11, 1],
])(
  'a root log that begins at time 10 explains only earlier bodies of groups (written at %i)',
  (writtenAt, unexplained) => {
    const bodies = new ErasedBodies()
    bodies.seeGroup(3, [2], wholeRange)
    see(bodies, 3, { ...bundleOf(inPartition), generation: 3 }, [applied], [0], writtenAt)
    bodies.seeListed(900, { names: [], subjects: [], partitions: [['orders', id]] }, 10)
    expect([...bodies.unexplained(true)]).toHaveLength(unexplained)
  },
)
