/**
 * Proofs of homomorphic cells (docs/reference/protocol.md "State root"): a cell, with all its slices, is part of the state that a
 * batch record names.
 *
 * A cell that a server merely returned is never opened, because one crafted ciphertext could cost the reader its key.
 */
import { decode, DecodeError, equalBytes, VerificationError } from '@cipherlog/core'
import {
  batchRecord as batchRecordCodec,
  cellDigest,
  cellProof as cellProofCodec,
  group0,
  stateRootAlgorithm,
  type BatchRecord,
  type StoredCell,
  type StoredSlice,
} from '@cipherlog/format'
import { leafHash, parseTlogProof, rootFromInclusionProof } from '@cipherlog/merkle/verify'
import { routingKeyOf } from '@cipherlog/registry'
import { secretOfVersion } from '../keys/key-shares.ts'
import type { Keyring } from '../keys/keyring.ts'
import type { Connection } from '../transport/connection.ts'
import { quorumRead } from '../transport/quorum-read.ts'
import { olderState, publishingMs } from '../transport/replicas.ts'
import type { LogView } from '../trust/log-view.ts'
import type { OpenLog } from '../trust/logs.ts'
import { proveLeaf } from '../trust/stored-command.ts'

/** 256 slices of BFV sums would exceed this, but a cell has few. The transport bounds an answer too. */
const cellProofBytesMax = 67_108_864
const batchRecordBytesMax = 1024

/** A cell as of a batch record under a cosigned checkpoint. */
export interface CellState {
  readonly cell: StoredCell
  /** The log that has the cell. */
  readonly log: LogView
  /** The batch record's leaf. */
  readonly batchLeaf: number
  readonly batchRecord: BatchRecord
  /** Size of the checkpoint that proves it. */
  readonly treeSize: number
}

export interface WantedCell {
  readonly namespace: string
  readonly key: Uint8Array
}

/**
 * Verifies an encoded cell proof against an encoded batch record. The caller verifies that the record is on the log.
 * @throws DecodeError; VerificationError `ERR_VERIFY_CELL` if the cell is not part of that state, or is another one.
 */
export function verifyCellProof(
  parts: { readonly cellProof: Uint8Array; readonly batchRecord: Uint8Array },
  wanted: WantedCell,
  group = group0,
): { readonly cell: StoredCell; readonly record: BatchRecord } {
  const record = decode(batchRecordCodec, parts.batchRecord, batchRecordBytesMax)
  const { cell, cellCount, path } = decode(cellProofCodec, parts.cellProof, cellProofBytesMax)
  if (!equalBytes(record.group, group)) throw badCell('is of another group')
  if (record.stateRoot === undefined) throw badCell('is in a state without cells')
  const [algorithm, root] = record.stateRoot
  if (algorithm !== stateRootAlgorithm) throw badCell(`uses state root algorithm ${algorithm}, but only 1 is supported`)
  let proven: Uint8Array
  try {
    proven = rootFromInclusionProof({
      leafIndex: cell.number,
      treeSize: cellCount,
      leafHash: leafHash(cellDigest(cell)),
      proof: path,
    })
  } catch (cause) {
    if (!(cause instanceof VerificationError) && !(cause instanceof DecodeError)) throw cause
    throw badCell('comes with a malformed path', cause)
  }
  if (!equalBytes(proven, root)) throw badCell('is not part of the state that the batch record names')
  if (cell.namespace !== wanted.namespace || !equalBytes(cell.key, wanted.key))
    throw badCell('is not the one that was requested')
  if (cell.slices.some(({ keyEpoch }, i) => i > 0 && keyEpoch <= cell.slices[i - 1]!.keyEpoch)) {
    throw badCell('has slices out of order')
  }
  return { cell, record }
}

/**
 * Reads a proven cell. It is not older than this client's last write to it, its last read of it, and the newest
 * checkpoint that the client has seen.
 * @param asked - with `quorum`, the newest answer of a quorum counts.
 * @returns undefined if the replica knows no such cell. Nothing proves that.
 */
export function readCell(
  { view }: { readonly view: LogView },
  wanted: WantedCell,
  asked: 'one' | 'quorum' = 'one',
): Promise<CellState | undefined> {
  return view.logs.reading(
    () => routingKeyOf(wanted.namespace, wanted.key),
    (log) => readCellOf(log, wanted, asked),
  )
}

async function readCellOf(log: OpenLog, wanted: WantedCell, asked: 'one' | 'quorum'): Promise<CellState | undefined> {
  const { view, replicas } = log
  const { namespace, key } = wanted
  const known = view.trusted.position(namespace, key)
  const ask = async (connection: Connection): Promise<CellState | undefined> => {
    const seenSize = view.trusted.size
    const proven = await connection.cell({ namespace, key })
    if (proven === undefined) {
      if (known !== undefined) throw olderState(namespace)
      return undefined
    }
    const { cell, record } = verifyCellProof(proven, wanted, view.group)
    const { index } = parseTlogProof(proven.tlogProof)
    const { batchRecord, tlogProof } = proven
    const checkpoint = await proveLeaf(view, connection, {
      origin: view.trusted.origin,
      index,
      record: batchRecord,
      tlogProof,
    })
    if (checkpoint.size < seenSize || (known !== undefined && index < known.leaf)) throw olderState(namespace)
    return { cell, log: view, batchLeaf: index, batchRecord: record, treeSize: checkpoint.size }
  }
  const states =
    asked === 'one' ? [await replicas.read(ask, { worksMs: publishingMs })] : await quorumRead(log, asked, ask)
  // `sort` puts undefined last.
  const [state] = states.sort((a, b) => b!.batchLeaf - a!.batchLeaf)
  if (state !== undefined) view.trusted.record(namespace, key, { leaf: state.batchLeaf, command: 0 })
  return state
}

function badCell(what: string, cause?: unknown): VerificationError {
  return new VerificationError('ERR_VERIFY_CELL', `The cell ${what}; it was not opened. Ask another replica.`, {
    cause,
  })
}

/**
 * Collects the secrets for all slices of a cell before any slice is opened.
 * @throws CipherlogError `ERR_KEY_MISSING` if the keyring lacks one.
 */
export async function secretsOfSlices(
  keyring: Keyring,
  log: LogView,
  keyset: Uint8Array,
  slices: readonly StoredSlice[],
  batchLeaf: number,
): Promise<Uint8Array[]> {
  let { registry } = log.current
  const newest = slices.at(-1)?.keyEpoch ?? 0
  // The cell and its last key version may be newer than the view.
  if (newest > (registry.keyset(keyset)?.versions.size ?? 0)) registry = (await log.past(batchLeaf)).registry
  const secrets: Uint8Array[] = []
  for (const { keyEpoch } of slices) secrets.push(await secretOfVersion(keyring, registry, keyset, keyEpoch))
  return secrets
}
