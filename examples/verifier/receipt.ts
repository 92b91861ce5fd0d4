/** Receipts of the root log and of groups (docs/reference/verification.md "Receipts"). */
import { decode } from './cbor.ts'
import { countSigners, hasQuorum, type Note, parseTlogProof, verifyCosigned } from './checkpoint.ts'
import * as format from './formats.ts'
import { PolicyChain } from './policy-chain.ts'
import { type Check, checksOf, isFork, isSameTree, verifyInclusion } from './primitives.ts'

const check: Check = checksOf('receipts')

export interface Receipt {
  readonly position: string
  readonly leaf: format.LeafRecord
  /** Operators have signed the tree in a rescue or in the restore of a group, in place of the replicas. */
  readonly rescued: boolean
  /** The receipt's own. */
  readonly chain: PolicyChain
}

/** Every version of a file is a map that begins with the key 0 and its number. */
export const versionOf = (file: Buffer): number | undefined => file[2]

/** @throws Refusal, also if a restore in the policy chain has removed the leaf from the root log. */
export function verifyReceipt(file: Buffer, trustPolicy: Buffer): Receipt {
  return openReceipt(file, trustPolicy).receipt
}

/**
 * Also returns the checkpoint, for a group its entry with the root log's checkpoint, and a function that proves other leaves under it.
 * @param choose - gets the receipt's own policy chain, and returns the one that counts.
 */
export function openReceipt(file: Buffer, trustPolicy: Buffer, choose = (own: PolicyChain) => own) {
  const ofGroup = versionOf(file) === 2 ? decode(format.groupReceipt, file) : undefined
  const receipt = ofGroup ?? decode(format.receipt, file)
  const own = new PolicyChain(receipt.policyChain, trustPolicy)
  const chain = choose(own)
  const { index, path, note } = parseTlogProof(receipt.tlogProof)
  const { entry, rootNote } = (ofGroup && verifyEntry(chain, ofGroup)) ?? {}
  const end = entry ? entry.successors && entry.recorded : endOf(chain, note)
  const tail = tailOf(chain, note.origin)
  const isEndOfRescue: boolean = isSameTree(note, end) && isSameTree(note, tail?.end) && hasRescueLine(note)
  const isRescued = isEndOfRescue || (entry !== undefined && isLostEnd(chain, entry, note))
  const needsWitnesses = chain.trust.witnessesRequired > 0
  check(!isRescued || !needsWitnesses, 'No witness has seen the end of a rescue.')
  let keptSize = Infinity
  if (entry) {
    check(note.origin === chain.originOf(entry), 'The checkpoint is of another group.')
    if (!isRescued) verifyCosigned(note, note.origin, chain.name, [entry.members])
    check(!isFork(note, entry.recorded) && !isFork(note, tail?.end), 'Another root is known for this size.')
    check(!needsWitnesses || isSameTree(note, entry.recorded), 'No witness has seen this checkpoint of the group.')
  } else {
    if (!isRescued) verifyRootCheckpoint(chain, note, isSameTree(note, end) ? 0 : chain.trust.generation)
    keptSize = isLostTree(chain, note) ? tail!.cosigned : (end?.treeSize ?? Infinity)
  }
  const prove = (record: Buffer, leafIndex: number, hashes: readonly Buffer[]): Receipt => {
    check(leafIndex < keptSize, 'A restore has removed the leaf.')
    verifyInclusion(record, leafIndex, hashes, note)
    const leaf = decode(format.leafRecord, record)
    check(leaf.kind !== format.kinds.batchRecord, 'The leaf is a batch record.')
    check(leaf.group.equals(entry?.group ?? format.rootGroup), 'The leaf names another group.')
    return { position: `${note.origin}#${leafIndex}`, leaf, rescued: isRescued, chain: own }
  }
  return { receipt: prove(receipt.leafRecord, index, path), note, entry, rootNote, prove }
}

export function verifyRootCheckpoint(
  chain: PolicyChain,
  note: Note,
  generationMin: number,
  witnessesMin = chain.trust.witnessesRequired,
): void {
  const { trust } = chain
  const stages = chain.stages.filter((stage) => chain.originOf(stage) === note.origin)
  const at = stages.findLastIndex(({ leafIndex }) => leafIndex < note.treeSize)
  const stage = stages[at]
  check(stage && stage.generation >= generationMin, 'The checkpoint is of no trusted generation.')
  const signers = note.treeSize <= (stage.transition?.treeSize ?? 0) ? [stages[at - 1]!, stage] : [stage]
  verifyCosigned(
    note,
    note.origin,
    chain.name,
    signers.map(({ cosigners }) => cosigners),
  )
  check(countSigners(note, chain.witnesses) >= witnessesMin, 'Too few witnesses have signed.')
  const start = stage.generation === trust.generation ? trust.start : undefined
  const known = [start, stage.transition, endOf(chain, note), tailOf(chain, note.origin)?.end]
  check(!known.some((tree) => isFork(note, tree)), 'Another root is known for this size.')
}

function verifyEntry(chain: PolicyChain, receipt: ReturnType<typeof format.groupReceipt>) {
  const { index, path, note } = parseTlogProof(receipt.rootTlogProof)
  verifyRootCheckpoint(chain, note, chain.trust.generation)
  check(index === note.treeSize - 1, 'The batch record is not the last leaf of its checkpoint.')
  verifyInclusion(receipt.rootBatchRecord, index, path, note)
  const { stateRoot } = decode(format.batchRecord, receipt.rootBatchRecord)
  check(stateRoot?.[0] === format.directoryAlgorithm, 'The batch record has no directory.')
  const proof = receipt.entry
  const entry = decode(format.groupEntry, proof.entry)
  verifyInclusion(proof.entry, entry.number, proof.path, { treeSize: proof.entryCount, rootHash: stateRoot[1] })
  return { entry, rootNote: note }
}

const endOf = ({ starts }: PolicyChain, { origin }: Note) => starts.find(({ oldOrigin }) => oldOrigin === origin)?.end

export const tailOf = ({ starts }: PolicyChain, origin: string) =>
  starts.flatMap(({ rescue }) => rescue?.logs ?? []).find((log) => log.origin === origin)

/** A rescue has ended the log, and has not kept this tree. */
export function isLostTree(chain: PolicyChain, note: Note): boolean {
  const tail = tailOf(chain, note.origin)
  return (
    tail !== undefined &&
    note.treeSize > tail.cosigned &&
    ![tail.end, ...tail.checkpoints].some((tree) => isSameTree(note, tree))
  )
}

/** Operators have signed this end when they restored the group alone, and its last members have not. */
const isLostEnd = ({ starts, name }: PolicyChain, entry: format.GroupEntry, note: Note): boolean =>
  isSameTree(note, entry.successors && entry.recorded) &&
  entry.order === undefined &&
  entry.endedAt !== undefined &&
  !starts.some(({ groups = [] }) => groups.some(({ group }) => group.equals(entry.group))) &&
  !hasQuorum(note, note.origin, name, entry.members)

const hasRescueLine = ({ lines: [line, ...more] }: Note): boolean =>
  line?.name === 'rescue' && line.payload.equals(Buffer.alloc(68)) && more.length === 0
