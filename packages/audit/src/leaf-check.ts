/**
 * Checks a single leaf: its leaf record decodes and holds the digest of the signed bytes, and each head holds the
 * digests of its bodies. The replay checks whether the rules allow the leaf.
 */
import { CipherlogError, decode, equalBytes } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import {
  batchRecord,
  commandBundle,
  findWrongBody,
  keepsProof,
  leafKinds,
  leafRecord,
  signedCommandBundle,
  splitBodies,
  unsignedLeaf,
  verdictName,
  zeroedCommands,
} from '@cipherlog/format'
import { settleLeaf } from '@cipherlog/format/rescue'
import { decodeKeyEvent } from '@cipherlog/registry'
import type { ErasedBodies } from './erased-bodies.ts'
import type { Remarks } from './report.ts'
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

/** Counts of leaves by kind and of commands by verdict, and what was erased. */
export interface Tally {
  readonly leaves: Record<string, number>
  readonly verdicts: Record<string, number>
  readonly erased: ErasedBodies
}

/**
 * Checks a leaf and counts it.
 * @returns its kind, and whether it is sound.
 */
export function checkLeaf(leaf: TrailLeaf, tally: Tally, remarks: Remarks): { kind: number; sound: boolean } {
  const before = remarks.problemCount
  const where = `leaf ${leaf.index}`
  const kind = kindOf(leaf.record)
  remarks.attempt(where, () => {
    if (kind === leafKinds.batchRecord) {
      tally.erased.retention.seeBatch(decode(batchRecord, leaf.record))
      tally.erased.seeBatchEnd(leaf.index)
      if (leaf.signed.length > 0)
        throw digestError('Batch records are not signed, but the pack has signed bytes for this one.')
      checkNoBody(leaf)
      return
    }
    const { digest, verdicts, logTime } = decode(leafRecord, leaf.record)
    for (const verdict of (kind === leafKinds.commandBundle && verdicts) || [])
      count(tally.verdicts, verdictName(verdict))
    if (!equalBytes(digest, sha256(leaf.signed))) {
      throw digestError('The signed bytes in the pack do not have the digest in the leaf record.')
    }
    if (kind === leafKinds.commandBundle) checkBodies(leaf, verdicts ?? [], logTime, tally.erased)
    else checkNoBody(leaf)
    if (kind === leafKinds.settle)
      tally.erased.seeSettled(leaf.index, decode(settleLeaf, decode(unsignedLeaf, leaf.signed)[0]))
    // A malformed event could hide a change of cosigners.
    if (kind === leafKinds.keyEvent)
      tally.erased.retention.seeEvent(decodeKeyEvent(leaf.signed).event.operation, logTime)
  })
  count(tally.leaves, kindNames[kind] ?? `kind ${kind}`)
  return { kind, sound: remarks.problemCount === before }
}

/**
 * The kind of a record, 255 if it has none. Both formats of records begin with a small map whose first value is the
 * kind.
 */
export function kindOf(record: Uint8Array): number {
  return record[2] ?? 255
}

/** Number of bytes in `tile/body` that a bundle announces: ciphertext and proof of each command. */
export function announcedBodyBytes(signed: Uint8Array): number {
  const { heads } = decode(commandBundle, decode(signedCommandBundle, signed)[0])
  return heads.reduce((sum, { ciphertext, proof }) => sum + (ciphertext?.bytes ?? 0) + (proof?.bytes ?? 0), 0)
}

function checkBodies(
  { index, signed, body }: TrailLeaf,
  decided: readonly number[],
  logTime: number,
  erased: ErasedBodies,
): void {
  const bundle = decode(commandBundle, decode(signedCommandBundle, signed)[0])
  const { heads } = bundle
  const bodies = body && splitBodies(heads, body, ['ciphertext', 'proof'])
  const zeroed = bodies === undefined ? [] : zeroedCommands(heads, bodies)
  erased.see(index, bundle, decided, zeroed, logTime)
  if (bodies === undefined) return
  for (const command of zeroed) {
    bodies[command] = keepsProof(heads[command]!, decided[command]) ? { proof: bodies[command]!.proof } : {}
  }
  const wrong = findWrongBody(heads, bodies)
  if (wrong === undefined) return
  const { command, part } = wrong
  const hint = bodies[command]![part]!.every((byte) => byte === 0)
    ? ' (it is all zeros, but only sealed values can be erased)'
    : ''
  const message = `The ${part} of command ${command} does not have the digest that its writer signed${hint}.`
  throw new CipherlogError('ERR_AUDIT_BODY', message)
}

/** Only bundles have bodies. No signature covers body bytes of any other leaf. */
function checkNoBody({ body }: TrailLeaf): void {
  if (body === undefined || body.length === 0) return
  throw new CipherlogError('ERR_AUDIT_BODY', `The pack has ${body.length} bytes of bodies for a leaf that has none.`)
}

function digestError(message: string): CipherlogError {
  return new CipherlogError('ERR_AUDIT_DIGEST', message)
}

function count(counts: Record<string, number>, name: string): void {
  counts[name] = (counts[name] ?? 0) + 1
}
