/**
 * Checks a single leaf: its leaf record decodes and holds the digest of the signed bytes, and each head holds the
 * digests of its bodies. The replay checks whether the rules allow the leaf.
 */
import { CipherlogError, decode, isAllZero } from '@cipherlog/core'
import {
  batchRecord,
  bundleIn,
  findWrongBody,
  leafKinds,
  LeafMismatch,
  splitBodies,
  trailBodyBytes,
  verdictName,
  verifyLeaf,
  costOfCut,
  withBestBodies,
  zeroedCommands,
  type VerifiedLeaf,
} from '@cipherlog/format'
import { hasDirectory } from '@cipherlog/registry'
import { lossRemedy } from './losses/accepted-losses.ts'
import type { ErasedBodies } from './erased-bodies.ts'
import type { Gaps } from './losses/gaps.ts'
import type { Remarks } from './report.ts'
import type { Timeline } from './timeline/timeline.ts'
import type { TrailLeaf } from './trail-leaves.ts'

const kindNames: Readonly<Record<number, string>> = {
  [leafKinds.genesis]: 'genesis',
  [leafKinds.keyEvent]: 'key event',
  [leafKinds.sessionOpening]: 'session opening',
  [leafKinds.commandBundle]: 'command bundle',
  [leafKinds.quarantine]: 'quarantine',
  [leafKinds.batchRecord]: 'batch record',
  [leafKinds.groupStart]: 'group start',
  [leafKinds.handOver]: 'hand-over',
  [leafKinds.checkpoints]: 'checkpoints of groups',
  [leafKinds.decide]: 'request to decide',
  [leafKinds.decisions]: 'decisions of the root log',
  [leafKinds.settle]: 'settlement of a rescue',
  [leafKinds.order]: 'order',
  [leafKinds.members]: 'exchange of members',
  [leafKinds.registry]: 'word of the root log',
}

/** What an audit collects over all of its logs. */
export interface Collected {
  readonly erased: ErasedBodies
  readonly timeline: Timeline
  readonly gaps: Gaps
}

/** Counts of the leaves of one log by kind, and of its commands by verdict. */
export interface Tally extends Collected {
  readonly leaves: Record<string, number>
  readonly verdicts: Record<string, number>
  /** A restore has lost the leaves from this one on. They are checked, and count for nothing. */
  readonly keptSize: number
  /** Whether a batch record has named a directory of groups. */
  hasGroups: boolean
}

export function newTally({ erased, timeline, gaps }: Collected, keptSize = Infinity): Tally {
  return { erased, timeline, gaps, leaves: {}, verdicts: {}, keptSize, hasGroups: false }
}

/**
 * Checks a leaf and counts it.
 * @returns its kind, and whether it is sound.
 */
export function checkLeaf(leaf: TrailLeaf, tally: Tally, remarks: Remarks): { kind: number; sound: boolean } {
  const before = remarks.problemCount
  const where = `leaf ${leaf.index}`
  const kind = kindOf(leaf.record)
  const isKept = leaf.index < tally.keptSize
  remarks.attempt(where, () => {
    const verified = verifyAudited(leaf)
    tally.erased.see(leaf.index, verified)
    if (isKept) countKept(leaf.index, verified, tally)
    if (verified.bodies.includes('damaged')) throw damageIn(verified, `${tally.erased.origin}#${leaf.index}`)
  })
  if (isKept) count(tally.leaves, kindNames[kind] ?? `kind ${kind}`)
  return { kind, sound: remarks.problemCount === before }
}

function countKept(index: number, leaf: VerifiedLeaf, tally: Tally): void {
  const { kind, entry, bundle, body, decided } = leaf
  const { origin } = tally.erased
  tally.timeline.see(origin, index, leaf)
  tally.hasGroups ||= kind === leafKinds.batchRecord && hasDirectory(decode(batchRecord, entry))
  if (bundle === undefined) return
  for (const verdict of decided) count(tally.verdicts, verdictName(verdict))
  if (body === undefined && trailBodyBytes(bundle.heads) > 0) tally.gaps.see('bodies', lacksBodies)
}

const lacksBodies =
  'The trail lacks ciphertext and proofs, as does a mirror, or a node of a cluster with a restricted namespace.'

/**
 * The kind of a record, 255 if it has none. Both formats of records begin with a small map whose first value is the
 * kind.
 */
export function kindOf(record: Uint8Array): number {
  return record[2] ?? 255
}

/** Number of bytes in `tile/body` that a bundle announces: ciphertext and proof of each command. */
export function announcedBodyBytes(signed: Uint8Array): number {
  return trailBodyBytes(bundleIn(signed).heads)
}

/** The audit checks the records of each tile against the tree, and reports that separately. */
function verifyAudited({ record, signed, body }: TrailLeaf): VerifiedLeaf {
  try {
    return verifyLeaf({ entry: record, signed, body }, 'proven')
  } catch (error) {
    if (!(error instanceof LeafMismatch)) throw error
    if (error.part === 'body')
      throw new CipherlogError(
        'ERR_AUDIT_BODY',
        `The pack has ${body!.length} bytes of bodies for a leaf that has none.`,
      )
    const message =
      kindOf(record) === leafKinds.batchRecord
        ? 'Batch records are not signed, but the pack has signed bytes for this one.'
        : 'The signed bytes in the pack do not have the digest in the leaf record.'
    throw new CipherlogError('ERR_AUDIT_DIGEST', message)
  }
}

/** Describes the first damaged body. @throws DecodeError if the bodies have the wrong length. */
function damageIn(leaf: VerifiedLeaf, position: string): CipherlogError {
  const { bundle, body, bodies: states } = leaf
  const [{ heads }, command] = [bundle!, states.indexOf('damaged')]
  const bodies = splitBodies(heads, body!, ['ciphertext', 'proof'])
  const part = zeroedCommands(heads, bodies).includes(command) ? 'proof' : findWrongBody(heads, bodies, command)!.part
  const hint = isAllZero(bodies[command]![part]!) ? ' (it is all zeros, but only sealed values can be erased)' : ''
  const canBeHole = withBestBodies(leaf, [body]).bodies[command] === 'zeros'
  const remedy = canBeHole ? lossRemedy(`${position}.${command}`) : `The body at ${position}.${command} ${costOfCut}.`
  const message = `The ${part} of command ${command} does not have the digest that its writer signed${hint}. ${remedy}`
  return new CipherlogError('ERR_AUDIT_BODY', message)
}

function count(counts: Record<string, number>, name: string): void {
  counts[name] = (counts[name] ?? 0) + 1
}
