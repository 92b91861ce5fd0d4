/**
 * Finds a checkpoint that a signing request can name as `seen`. A busy log forgets its newest checkpoint within minutes, but it
 * remembers the first of each hour for 30 days (docs/reference/protocol.md "Checkpoints seen").
 */
import { leafKinds, type Seen } from '@cipherlog/format'
import { leafHash, nodeHash, parseTlogProof } from '@cipherlog/merkle/verify'
import type { OpenLog } from './logs.ts'
import type { ProvenView } from './registry-view.ts'
import { fetchRecord, logTimeOf } from './stored-command.ts'

const hourMs = 3_600_000

/** The first checkpoint in the hour of a proven one. Every leaf that the search reads is proven. */
export async function firstCheckpointOfHour(log: OpenLog, { checkpoint, batchRecord }: ProvenView): Promise<Seen> {
  const hour = batchRecord.logTime - (batchRecord.logTime % hourMs)
  // Leaves below `low` are earlier than the hour, and `high` is not. The steps begin small, because old leaves may be in an archive.
  let [low, high] = [0, checkpoint.size - 1]
  for (let step = 1; low < high; step *= 4) {
    const middle = Math.max(high - step, Math.floor((low + high) / 2))
    if (logTimeOf((await fetchLeaf(log, middle)).record) < hour) low = middle + 1
    else high = middle
  }
  // A batch has at most 256 leaves, and the proven checkpoint ends one.
  for (let index = high; ; index++) {
    const leaf = await fetchLeaf(log, index)
    // Both formats of records begin with a small map whose first value is the kind.
    if (leaf.record[2] === leafKinds.batchRecord) return { treeSize: index + 1, rootHash: rootUpTo(index, leaf) }
  }
}

interface IncludedLeaf {
  readonly record: Uint8Array
  readonly proof: readonly Uint8Array[]
  readonly treeSize: number
}

async function fetchLeaf({ view, replicas }: OpenLog, index: number): Promise<IncludedLeaf> {
  const { record, tlogProof, checkpoint } = await replicas.read((connection) =>
    fetchRecord(view, connection, { index }),
  )
  return { record, proof: parseTlogProof(tlogProof).proof, treeSize: checkpoint.size }
}

/** The root of the tree that ends with a leaf. The left siblings in its inclusion proof (RFC 9162 §2.1.3) cover all earlier leaves. */
export function rootUpTo(index: number, { record, proof, treeSize }: IncludedLeaf): Uint8Array {
  let root = leafHash(record)
  let used = 0
  for (
    let [node, last] = [index, treeSize - 1];
    node > 0;
    [node, last] = [Math.floor(node / 2), Math.floor(last / 2)]
  ) {
    if (node % 2 === 1) root = nodeHash(proof[used++]!, root)
    else if (node < last) used++
  }
  return root
}
