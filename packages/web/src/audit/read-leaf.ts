/**
 * Converts the leaves of a trail to rows for display. Nothing is verified here; that is the audit's job.
 */
import { CipherlogError, decode, toHex, unlessThrown } from '@cipherlog/core'
import {
  batchRecord,
  commandBundle,
  leafKinds,
  leafRecord,
  signedCommandBundle,
  suiteNames,
  verdicts,
  type BatchRecord,
  type CommandBundle,
  type CommandHead,
  type KeyOperation,
  type LeafRecord,
  type Suite,
} from '@cipherlog/format'
import { transactionId } from '@cipherlog/format/transaction'
import { decodeKeyEvent } from '@cipherlog/registry'
import { keyEventInWords, nameIn, type Labels } from '@cipherlog/audit/key-event-words'
import { isShown, type IndexedLeaf, type RowFilter, type RowKind } from './record-index.ts'
import { verdictTexts } from '@cipherlog/format/verdict-texts'

/** The parts of a leaf that are read. Bodies are sealed, so there is nothing to see in them. */
export interface LeafBytes {
  readonly index: number
  readonly record: Uint8Array
  readonly signed: Uint8Array
}

/** A row of the list of records. */
export interface RecordRow {
  /** `leaf`, or `leaf.command`. */
  readonly position: string
  /** Milliseconds; undefined if the leaf cannot be read. */
  readonly logTime: number | undefined
  readonly what: string
  /** The client that wrote it: a label or the first digits of an id. */
  readonly client: string
  readonly applied: boolean
  /** It has locked its name for a transaction, and is neither applied nor rejected. */
  readonly prepared?: true
  /** Why it was not applied. */
  readonly reason: string
}

/** Everything that a leaf says of a row. */
export interface RowDetails extends RecordRow {
  readonly fields: readonly (readonly [name: string, value: string])[]
}

export interface OpenedLeaf {
  readonly index: number
  readonly kind: number
  readonly batch?: BatchRecord
  readonly record?: LeafRecord
  readonly bundle?: CommandBundle
  readonly operation?: KeyOperation
}

const kindsInWords: Readonly<Record<number, string>> = {
  [leafKinds.genesis]: 'The cluster begins: its first operators and replicas',
  [leafKinds.keyEvent]: 'Key event',
  [leafKinds.sessionOpening]: 'Session opened',
  [leafKinds.commandBundle]: 'Command bundle',
  [leafKinds.quarantine]: 'Entry quarantined by the operators',
  [leafKinds.batchRecord]: 'Batch closed',
  [leafKinds.groupStart]: 'The log continues after a restore',
  [leafKinds.handOver]: 'The log hands its data over',
  [leafKinds.checkpoints]: 'Checkpoints of groups',
  [leafKinds.decide]: 'Transactions decided',
  [leafKinds.settle]: 'Settlement of a rescue',
  [leafKinds.decisions]: 'Decisions from the root log',
  [leafKinds.order]: 'Order to a group',
  [leafKinds.members]: 'Group membership changed',
  [leafKinds.registry]: 'Sync from the root log',
}

/** @throws DecodeError */
export function openLeafBytes({ index, record: bytes, signed }: LeafBytes): OpenedLeaf {
  // Both formats of records begin with a small map whose first value is the kind.
  const kind = bytes[2] ?? 255
  if (kind === leafKinds.batchRecord) return { index, kind, batch: decode(batchRecord, bytes) }
  const record = decode(leafRecord, bytes)
  if (kind === leafKinds.commandBundle) {
    return { index, kind, record, bundle: decode(commandBundle, decode(signedCommandBundle, signed)[0]) }
  }
  if (kind === leafKinds.keyEvent) return { index, kind, record, operation: decodeKeyEvent(signed).event.operation }
  return { index, kind, record }
}

/** The index entry of a leaf; undefined if it is malformed. */
export function indexedLeaf(bytes: LeafBytes): (IndexedLeaf & { readonly operation?: KeyOperation }) | undefined {
  // The audit reports a malformed leaf.
  const leaf = unlessThrown(CipherlogError, () => openLeafBytes(bytes))
  if (leaf === undefined) return undefined
  const { index, record, batch, operation } = leaf
  return {
    index,
    logTime: (record ?? batch!).logTime,
    client: record?.client && toHex(record.client),
    rows: rowKindsOf(leaf),
    ...(operation && { operation }),
  }
}

/** The verdict of each row. A request to decide has one row for all its transactions, and an abort does not reject it. */
function verdictsOf({ kind, record }: OpenedLeaf): readonly number[] | undefined {
  const isDecided = kind === leafKinds.decide && record?.verdicts?.[0] !== verdicts.quarantined
  return isDecided ? [verdicts.applied] : record?.verdicts
}

function kindInWords({ kind, record }: OpenedLeaf): string {
  const words = kindsInWords[kind] ?? `Leaf of kind ${kind}`
  if (kind !== leafKinds.decide) return words
  const decided = record?.verdicts ?? []
  const committed = decided.filter((verdict) => verdict === verdicts.applied).length
  return `${words}: ${committed} committed, ${decided.length - committed} aborted`
}

function rowKindsOf(leaf: OpenedLeaf): RowKind[] {
  const { kind: leafKind, bundle } = leaf
  const decided = verdictsOf(leaf)
  if (bundle === undefined) return [{ leafKind, ...(decided?.[0] === undefined ? {} : { verdict: decided[0] }) }]
  let last: RowKind | undefined
  return bundle.heads.map(({ namespace, op: operation }, command) => {
    const verdict = decided?.[command]
    if (last?.namespace !== namespace || last.operation !== operation || last.verdict !== verdict) {
      last = { leafKind, namespace, operation, ...(verdict === undefined ? {} : { verdict }) }
    }
    return last
  })
}

/** Whether a text names the client as the page shows one: by its label, or by its id or the beginning of it. */
export function namesClient(text: string, id: string, labels: Labels): boolean {
  const wanted = text.trim().toLowerCase()
  return id.startsWith(wanted) || [labels.get(id), nameIn(labels, id)].some((name) => name?.toLowerCase() === wanted)
}

/** Numbers of the rows of a leaf that a filter shows. */
export function rowsShown(leaf: OpenedLeaf, filter: RowFilter): number[] {
  return rowKindsOf(leaf).flatMap((kind, row) => (isShown(kind, filter) ? [row] : []))
}

/** @param command - number of the row: that of the command, or 0. */
export function rowOf(leaf: OpenedLeaf, command: number, labels: Labels): RecordRow {
  const { index, record, batch, bundle, operation } = leaf
  const head = bundle?.heads[command]
  const verdict = verdictsOf(leaf)?.[command] ?? verdicts.applied
  return {
    position: head === undefined ? String(index) : `${index}.${command}`,
    logTime: (record ?? batch!).logTime,
    what:
      head !== undefined
        ? `${head.op} in ${head.namespace}`
        : operation !== undefined
          ? keyEventInWords(operation, labels)
          : kindInWords(leaf),
    client: record?.client === undefined ? '' : nameIn(labels, toHex(record.client)),
    applied: verdict === verdicts.applied,
    ...(verdict === verdicts.prepared && { prepared: true }),
    reason: verdict === verdicts.applied ? '' : verdictTexts(verdict)[0],
  }
}

/** Row `command` of a leaf with all its fields. */
export function detailsOf(leaf: OpenedLeaf, command: number, labels: Labels): RowDetails {
  const { record, batch, bundle } = leaf
  const head = bundle?.heads[command]
  const fields: [string, string | undefined][] = [
    ...(head === undefined ? [] : fieldsOfHead(head)),
    ['Client', record?.client && toHex(record.client)],
    [
      'Session and sequence',
      record?.session === undefined ? undefined : `${record.session}, ${sequenceOf(record, command)}`,
    ],
    ['Transaction', bundle?.transaction && toHex(transactionId(bundle.cluster, bundle.client, bundle.transaction))],
    ['Commands in its bundle', bundle && String(bundle.heads.length)],
    ['Log index', String((record ?? batch!).logIndex)],
    ['SHA-256 of the signed bytes', record && toHex(record.digest)],
    ['Leaves in the batch', batch && String(batch.leafCount + 1)],
    ['Root of the batch', batch && toHex(batch.batchRoot)],
    ['Newest key event', batch && String(batch.registryHead.number)],
    ['Rules', batch && String(batch.rulesVersion)],
  ]
  return {
    ...rowOf(leaf, command, labels),
    fields: fields.filter((field): field is [string, string] => field[1] !== undefined),
  }
}

const sequenceOf = ({ firstSequence = 0 }: LeafRecord, command: number): number => firstSequence + command

function fieldsOfHead(head: CommandHead): [string, string | undefined][] {
  const { key, suite, keyset, keyEpoch, ciphertext, proof, circuit, commandId } = head
  return [
    [head.op === 'append' ? 'Partition id' : 'Stored key', key && toHex(key)],
    ['Encryption', `${suiteNames[suite as Suite]}, key version ${keyEpoch} of ${toHex(keyset)}`],
    ['Ciphertext', ciphertext && `${ciphertext.bytes.toLocaleString('en')} bytes, SHA-256 ${toHex(ciphertext.sha256)}`],
    ['Proof', proof && `${proof.bytes} bytes${circuit === undefined ? '' : ` for ${circuit}`}`],
    ['Command id', toHex(commandId)],
  ]
}
