/**
 * Finds the checkpoint to audit: the newest one that the trust policy accepts, under the cosigner sets of the policy
 * chain. It also checks every line of every other note.
 *
 * A note may hold lines that verifiers ignore (C2SP signed-note). They are reported, so that no difference goes
 * unnoticed.
 */
import { CipherlogError, decode, PolicyError, utf8ToString } from '@cipherlog/core'
import { policyChain as policyChainCodec, type PolicyChainLink, type Seen, type TrustPolicy } from '@cipherlog/format'
import type { RescuedLog } from '@cipherlog/format/rescue'
import { policyChainBytesMax } from '@cipherlog/format/policy-chain'
import { noteBytesMax, openCheckpoint, parseNote, parseVkey, type NoteSignature } from '@cipherlog/merkle/verify'
import {
  isLostTree,
  openRescuedEnd,
  tailOf,
  type Restores,
  noteKeysOf,
  openPolicyChain,
  type PolicyView,
  type VerifiedCheckpoint,
} from '@cipherlog/registry'
import type { Remarks } from './report.ts'
import type { TrailReader } from './trail-reader.ts'
import { reportLost, type KnownRoot } from './tree-check.ts'

/** The facts that the notes of a trail prove. */
export interface TrustedTree {
  readonly policy: PolicyView
  /** The policy chain's genesis. Leaf 0 must hold it. */
  readonly signedGenesis: Uint8Array
  readonly links: readonly PolicyChainLink[]
  readonly checkpoint: VerifiedCheckpoint
  /** Roots that the tree must have at other sizes. */
  readonly known: readonly KnownRoot[]
  /** Those of them that the auditor has verified before. */
  readonly earlier: readonly KnownRoot[]
  /** Set if a rescue has ended the log. */
  readonly tail: RescuedLog | undefined
}

/** Checkpoints from before that name their log. The audit of that log takes them, and none may be left. */
export class CheckpointsOfLogs {
  #left: readonly EarlierCheckpoint[]

  constructor(earlier: readonly EarlierCheckpoint[]) {
    this.#left = earlier.filter(({ origin }) => origin !== undefined)
  }

  take(origin: string): Seen[] {
    const taken = this.#left.filter((seen) => seen.origin === origin)
    this.#left = this.#left.filter((seen) => seen.origin !== origin)
    return taken
  }

  reportLeft(remarks: Remarks): void {
    for (const { origin } of this.#left) {
      const message = `A checkpoint verified before is of the log ${origin}, which this audit has not reached. Give the trail of that log.`
      remarks.problem('ERR_AUDIT_MISSING', 'what the auditor knows', message)
    }
  }
}

type EarlierCheckpoint = Seen & { readonly origin?: string | undefined }

/**
 * Reads and verifies policy chain and notes. Undefined, with problems, if no checkpoint is accepted.
 * @param earlier - checkpoints that the auditor has verified before.
 * @param restores - those of later generations, which may have ended this log.
 */
export async function openTrustedTree(
  reader: TrailReader,
  trustPolicy: TrustPolicy,
  earlier: readonly Seen[],
  ofLogs: CheckpointsOfLogs,
  restores: Restores,
): Promise<TrustedTree | undefined> {
  const { remarks } = reader
  const chainBytes = await readTop(reader, 'policy-chain', policyChainBytesMax)
  const note = await readTop(reader, 'checkpoint', noteBytesMax)
  const policy = chainBytes && remarks.attempt('policy-chain', () => openPolicyChain(chainBytes, trustPolicy))
  if (policy === undefined) return undefined
  const [signedGenesis, links] = decode(policyChainCodec, chainBytes!, policyChainBytesMax)

  const known: KnownRoot[] = []
  links.forEach((link, i) => {
    const root = transitionRoot(policy, link, i, remarks)
    if (root !== undefined) known.push(root)
  })
  if (trustPolicy.start !== undefined && policy.generation === trustPolicy.generation)
    known.push(rootOf(trustPolicy.start, 'The start of the trust policy'))
  const tail = tailOf(restores, policy.origin)
  const kept = keptRoots([...earlier, ...ofLogs.take(policy.origin)], tail, remarks)
  known.push(...kept)
  const text = tail && note && remarks.attempt('checkpoint', () => utf8ToString(note))
  const end = text === undefined ? undefined : openRescuedEnd(restores, policy.origin, text)
  if (end !== undefined) return { policy, signedGenesis, links, checkpoint: end, known, earlier: kept, tail }

  // Outside witnesses sign later than the quorum, so the two notes may differ. The one that the witnesses have signed is
  // audited.
  const quorum =
    trustPolicy.witnessesRequired === 0
      ? policy
      : openPolicyChain(chainBytes!, { ...trustPolicy, witnessesRequired: 0 })
  const checkpoint = note && verifyNote(quorum, note, 'checkpoint', remarks)
  const witnessedBytes =
    (await reader.sizeOf('checkpoint.witnessed')) === undefined
      ? undefined
      : await readTop(reader, 'checkpoint.witnessed', noteBytesMax)
  const witnessed = witnessedBytes && verifyNote(quorum, witnessedBytes, 'checkpoint.witnessed', remarks)
  const accepted = [checkpoint, witnessed]
    .filter((one) => one !== undefined)
    .filter(({ witnesses }) => witnesses >= trustPolicy.witnessesRequired)
    .sort((a, b) => b.size - a.size)[0]
  if (accepted === undefined) {
    // Reports whose signatures are missing.
    if (checkpoint !== undefined) remarks.attempt('checkpoint', () => policy.verifyCheckpoint(utf8ToString(note!)))
    return undefined
  }
  for (const [where, other] of [
    ['checkpoint', checkpoint],
    ['checkpoint.witnessed', witnessed],
  ] as const) {
    if (other === undefined) continue
    if (other !== accepted)
      known.push({ size: other.size, rootHash: other.rootHash, source: 'The checkpoint in this file', where })
    if (other.size <= accepted.size) continue
    const message = `The outside witnesses have not signed its ${other.size} leaves yet. The audit covers the ${accepted.size} that they have signed.`
    remarks.finding('not witnessed yet', where, message)
  }
  for (const { size, source, where } of known) {
    if (size <= accepted.size || where.startsWith('checkpoint') || where.startsWith('policy-chain')) continue
    const message = `${source} has ${size} leaves, but this trail has only ${accepted.size}. Fetch the newest trail, after starting its node if that has crashed. If this is the newest, the log has lost leaves, for example in a restore.`
    remarks.problem('ERR_AUDIT_ROLLED_BACK', where, message)
  }
  return { policy, signedGenesis, links, checkpoint: accepted, known, earlier: kept, tail }
}

async function readTop(reader: TrailReader, path: string, bytesMax: number): Promise<Uint8Array | undefined> {
  if ((await reader.sizeOf(path)) === undefined) {
    reader.remarks.problem('ERR_AUDIT_MISSING', path, 'The file is missing; copy it again.')
    return undefined
  }
  return reader.whole(path, bytesMax)
}

/** The roots of checkpoints from before. One that a rescue has lost is a problem, but no fork. */
export function keptRoots(earlier: readonly Seen[], tail: RescuedLog | undefined, remarks: Remarks): KnownRoot[] {
  return earlier.flatMap((seen) => {
    const root = rootOf(seen, 'A checkpoint verified before')
    if (!isLostTree(tail, seen)) return root
    // The rescue lists no interim checkpoints, so only the leaves show whether it has kept this one.
    if (seen.treeSize <= tail!.held) return { ...root, mayBeLost: true }
    reportLost(root, remarks)
    return []
  })
}

/**
 * The trail of an old node can go on after the point from which a restore has continued. It then extends checkpoints whose
 * leaves the cluster no longer has.
 * @param trailSize - larger checkpoints are reported with the trail.
 */
export function reportGivenUp(
  earlier: readonly KnownRoot[],
  keptSize: number,
  trailSize: number,
  remarks: Remarks,
): void {
  for (const { size, source, where } of earlier) {
    if (size <= keptSize || size > trailSize) continue
    const message = `${source} has ${size} leaves, but a restore has kept only ${keptSize}. The cluster has lost the others, although this old trail has them.`
    remarks.problem('ERR_AUDIT_ROLLED_BACK', where, message)
  }
}

function rootOf({ treeSize, rootHash }: Seen, source: string): KnownRoot {
  return { size: treeSize, rootHash, source, where: 'what the auditor knows' }
}

function verifyNote(
  policy: PolicyView,
  bytes: Uint8Array,
  where: string,
  remarks: Remarks,
): VerifiedCheckpoint | undefined {
  const note = remarks.attempt(where, () => utf8ToString(bytes))
  if (note === undefined) return undefined
  const checkpoint = attemptNote(note, where, remarks, () => {
    const verified = policy.verifyCheckpoint(note)
    if (verified.origin === policy.origin) return verified
    const message = `The checkpoint belongs to ${verified.origin}, but the policy chain leads to ${policy.origin}.`
    throw new PolicyError('ERR_POLICY_GENERATION', message)
  })
  if (checkpoint !== undefined) reportIgnoredLines(note, checkpoint.unknownLines, where, remarks)
  return checkpoint
}

/**
 * The root at a change of cosigners, which both quorums have signed; `openPolicyChain` has verified that. Undefined if
 * the link does not belong to this trail: a group start, or a change in an older generation.
 */
function transitionRoot(policy: PolicyView, link: PolicyChainLink, i: number, remarks: Remarks): KnownRoot | undefined {
  const note = link.transitionCheckpoint
  if (note === undefined) return undefined
  const where = `policy-chain link ${i}`
  const { generation } = policy.cosignerSets[i + 1]!
  const names = { origin: policy.originOf(generation), clusterName: policy.genesis.name }
  const sets = [policy.cosignerSets[i]!, policy.cosignerSets[i + 1]!].map(({ set }) => noteKeysOf(set, names))
  const opened = attemptNote(note, where, remarks, () =>
    openCheckpoint(note, {
      log: sets.flatMap(({ log }) => log),
      cosigners: [...sets.flatMap(({ cosigners }) => cosigners), ...policy.trustPolicy.witnesses.map(parseVkey)],
    }),
  )
  if (opened !== undefined) reportIgnoredLines(note, opened.unknownLines, where, remarks)
  if (generation !== policy.generation) return undefined
  const { transitionSize, transitionRoot } = policy.cosignerSets[i + 1]!
  return { size: transitionSize!, rootHash: transitionRoot!, source: 'The transition checkpoint in this link', where }
}

/** As `Remarks.attempt`. Names the line of a bad signature. */
function attemptNote<T>(note: string, where: string, remarks: Remarks, check: () => T): T | undefined {
  try {
    return check()
  } catch (error) {
    if (!(error instanceof CipherlogError)) throw error
    const { name, keyId } = error.details
    const line =
      error.code === 'ERR_VERIFY_NOTE_SIGNATURE'
        ? lineOf(note, (signature) => signature.name === name && signature.keyId === keyId)
        : undefined
    remarks.problem(error.code, line === undefined ? where : `${where} line ${line}`, error.message)
    return undefined
  }
}

/** Reports the lines of a verified note that were ignored. */
function reportIgnoredLines(note: string, unknown: readonly NoteSignature[], where: string, remarks: Remarks): void {
  const { signatures } = parseNote(note)
  const firstLine = firstSignatureLine(note)
  const unknownKeys = new Set(unknown.map(keyOf))
  const seen = new Set<string>()
  signatures.forEach((signature, i) => {
    const line = `${where} line ${firstLine + i}`
    if (unknownKeys.has(keyOf(signature))) {
      const message = `A line by ${signature.name}+${signature.keyId} was ignored: the trust policy does not know the key.`
      remarks.finding('unknown signature line', line, message)
    } else if (seen.has(keyOf(signature))) {
      const message = `A second line by ${signature.name}+${signature.keyId} was ignored: only the first by a key counts.`
      remarks.finding('repeated signature line', line, message)
    }
    seen.add(keyOf(signature))
  })
}

function keyOf({ name, keyId }: NoteSignature): string {
  return `${name}+${keyId}`
}

function lineOf(note: string, is: (signature: NoteSignature) => boolean): number | undefined {
  const at = parseNote(note).signatures.findIndex(is)
  return at === -1 ? undefined : firstSignatureLine(note) + at
}

/** The line number, counted from 1, after the text and the blank line. */
function firstSignatureLine(note: string): number {
  return parseNote(note).text.split('\n').length + 1
}
