/** Checks a self-contained export without a trail (docs/reference/verification.md "Evidence in exports"). Only numbers show a missing record. */
import type { Append } from './appends.ts'
import { decode, encodeArray } from './cbor.ts'
import type { Note } from './checkpoint.ts'
import { beginsWith, openBundle, openUnder, verifyBundleSignature, verifyWriterKey } from './disclosure.ts'
import * as format from './formats.ts'
import { isRecord, type LineOptions, Lines, positionIn } from './lines.ts'
import { Groups, Numbers } from './numbers.ts'
import { PolicyChain } from './policy-chain.ts'
import { type Check, checksOf, fromBase64, hasSigned, isFork } from './primitives.ts'

const check: Check = checksOf('evidence-in-exports')
const checkVersion4: Check = checksOf('version-4')

export interface EvidenceOptions extends LineOptions {
  /** The public keys of which each `writer` line must end with one. */
  readonly writerKeys?: readonly Buffer[]
  /** A newer policy chain, with which the file must agree. */
  readonly policyChain?: Buffer
}

const [base64, count] = ['"([A-Za-z0-9+/=]*)"', '(0|[1-9]\\d{0,14})']
const hexOf = (bytes: number): string => `"([0-9a-f]{${2 * bytes}})"`
const signed = `"digest":${hexOf(32)},"exporter":${hexOf(16)},"proof":${base64},"signature":${hexOf(64)}`
const proven = `"record":${base64},"path":${base64},"bundle":${base64}`
const grammar = Object.entries({
  tree: base64,
  end: base64,
  writer: `${hexOf(16)},"proof":${base64}`,
  leaf: `"([^"#]+)#${count}","signer":${count},${proven}`,
  'before|after': `"([^"#]+)#${count}\\.${count}",${proven}`,
  records: `${count},"leftOut":${count},"unreadable":${count},${signed}`,
}).map(([kind, fields]) => new RegExp(`^\\{"(${kind})":${fields}\\}$`))

type Leaf = ReturnType<typeof openBundle> &
  Pick<format.LeafRecord, 'logTime' | 'numbers'> & { position: string; generation: number; index: number }

/** The caller must compare `since` and `until` of the result with the range that it has asked for. */
export function matchEvents(file: Buffer, trustPolicy: Buffer, options: EvidenceOptions) {
  const lines = new Lines(file, options)
  check(lines.header.version >= 3, 'The export is not self-contained.')
  const evidence = new Evidence(lines, trustPolicy, options)
  let result: ReturnType<Evidence['see']>
  const lineCount = lines.forEach((line) => {
    check(!result, 'The export continues after its last line.')
    result = evidence.see(line)
  })
  check(result, `The export is cut off after line ${lineCount}.`)
  return result
}

class Evidence {
  readonly #lines: Lines
  readonly #trustPolicy: Buffer
  readonly #cluster: Buffer
  readonly #writerKeys: EvidenceOptions['writerKeys']
  readonly #newer: PolicyChain | undefined
  readonly #writers: { client: Buffer; key: Buffer }[] = []
  /** Those that have signed a leaf. Other lines could be decoys. */
  readonly #signers = new Set<{ client: Buffer; key: Buffer }>()
  /** These three are by origin. */
  readonly #trees = new Map<string, ReturnType<typeof openUnder>>()
  readonly #leaves = new Map<string, Leaf>()
  readonly #largest = new Map<string, Note>()
  /** From version 4 on. */
  readonly #groups: Groups | undefined
  readonly #numbers: Numbers | undefined
  #longest: PolicyChain | undefined
  /** The leaf whose first record must follow. */
  #awaited: Leaf | undefined
  /** The `end` line with the latest time. */
  #end: { asOf: number; note: Note } | undefined

  constructor(lines: Lines, trustPolicy: Buffer, { writerKeys, policyChain }: EvidenceOptions) {
    this.#lines = lines
    this.#trustPolicy = trustPolicy
    this.#cluster = decode(format.trustPolicy, trustPolicy).cluster
    this.#writerKeys = writerKeys
    this.#newer = policyChain && new PolicyChain(policyChain, trustPolicy)
    if (lines.header.version < 4) return
    this.#groups = new Groups(lines.header)
    this.#numbers = new Numbers(lines.header)
  }

  /** @returns the result, after the last line. */
  see(line: string) {
    const [, kind, ...fields] = grammar.map((rule) => rule.exec(line)).find(Boolean) ?? []
    check(kind || isRecord(line), 'The line is damaged, or omits a proof.')
    check(!kind || !this.#awaited, 'The leaf before this line has no record.')
    check(!this.#end || kind === 'end' || kind === 'records', 'The line follows the end of the export.')
    if (kind === 'records') return this.#seeLast(fields)
    if (kind === 'writer') this.#seeWriter(fields)
    else if (kind === 'leaf') this.#seeLeaf(fields)
    else if (kind === 'before' || kind === 'after') this.#seeEdge(kind, fields)
    else if (kind) this.#seeReceipt(kind, fromBase64(fields[0]!))
    else this.#lines.compare(line, this.#appendAt(positionIn(line)), this.#cluster)
    return undefined
  }

  #seeReceipt(kind: string, receipt: Buffer): void {
    const tree = openUnder(this.#newer, receipt, this.#trustPolicy)
    const [{ note }, { chain, leaf }] = [tree, tree.receipt]
    const other = this.#longest ?? chain
    const [shorter, longer] = other.stages.length > chain.stages.length ? [chain, other] : [other, chain]
    check(
      beginsWith(longer.stages, shorter.stages) && longer.starts.length === shorter.starts.length,
      'The policy chain contradicts an earlier one.',
    )
    this.#longest = longer
    const largest = this.#largest.get(note.origin)
    check(!isFork(note, largest), 'Two checkpoints of one size differ.')
    if (note.treeSize > (largest?.treeSize ?? 0)) this.#largest.set(note.origin, note)
    this.#groups?.admitReceipt(kind, tree)
    if (kind === 'tree') this.#trees.set(note.origin, tree)
    else if (leaf.logTime > (this.#end?.asOf ?? -1)) this.#end = { asOf: leaf.logTime, note }
  }

  #keyOf(id: string, proof: string) {
    check(this.#longest, 'No receipt comes before the proof of a key.')
    const [client, decoded] = [Buffer.from(id, 'hex'), decode(format.clientKeyProof, fromBase64(proof))]
    return { client, key: verifyWriterKey(this.#longest, client, decoded, this.#newer).key }
  }

  #seeWriter([id, proof]: string[]): void {
    const writer = this.#keyOf(id!, proof!)
    check(this.#writerKeys?.some((key) => key.equals(writer.key)) ?? true, 'The key is none of the demanded ones.')
    this.#writers.push(writer)
  }

  #seeLeaf([origin = '', digits, signer, ...encoded]: string[]): void {
    const [writer, index] = [this.#writers[Number(signer)], Number(digits)]
    check(writer, 'No earlier line has the writer of the leaf.')
    check(index > (this.#leaves.get(origin)?.index ?? -1), 'The leaf is repeated, or out of order.')
    const { position, leaf, bundle, commands } = this.#prove(origin, index, encoded)
    check(commands.client.equals(writer.client), 'The leaf names another writer.')
    verifyBundleSignature(bundle, this.#cluster, writer.client, writer.key)
    this.#signers.add(writer)
    this.#awaited = {
      ...commands,
      position,
      generation: Number(origin.split('/').at(-1)),
      index,
      logTime: leaf.logTime,
      numbers: leaf.numbers,
    }
    this.#leaves.set(origin, this.#awaited)
  }

  #seeEdge(kind: string, [origin = '', index, command, ...encoded]: string[]): void {
    check(this.#numbers, 'Only version 4 has such a line.')
    const { leaf, commands } = this.#prove(origin, Number(index), encoded)
    this.#numbers.admitEdge(kind, leaf, commands.heads[Number(command)], Number(command))
  }

  #prove(origin: string, index: number, encoded: string[]) {
    const [record, path, bundle] = encoded.map(fromBase64) as [Buffer, Buffer, Buffer]
    const tree = this.#trees.get(origin)
    check(tree, 'No earlier line has the tree of the leaf.')
    const hashes = Array.from({ length: Math.ceil(path.length / 32) }, (_, at) => path.subarray(32 * at, 32 * at + 32))
    const { position, leaf } = tree.prove(record, index, hashes)
    this.#groups?.admitLeaf(tree, index)
    return { position, leaf, bundle, commands: openBundle(leaf, bundle) }
  }

  #appendAt(position: string): Append {
    const [, ofLeaf, origin = '', digits] = /^((.*)#\d+)\.(0|[1-9]\d{0,2})$/.exec(position) ?? []
    const [leaf, command] = [this.#awaited ?? this.#leaves.get(origin), Number(digits)]
    this.#awaited = undefined
    check(leaf && leaf.position === ofLeaf, 'The record does not follow the proof of its leaf.')
    const [{ logTime, client }, head] = [leaf, leaf.heads[command]!]
    const { namespace, partitionId, since, until } = this.#lines.header
    check(leaf.verdicts[command] === format.applied && head.op === 'append', 'The command is no applied append.')
    check(
      head.namespace === namespace && (partitionId === undefined || partitionId === head.key?.toString('hex')),
      'The record belongs to another namespace or partition.',
    )
    check(logTime >= since && logTime < until, 'The record lies outside the range.')
    const number = leaf.numbers?.[command] || undefined
    this.#numbers?.seeRecord(number)
    return { order: [leaf.generation, leaf.index, command], logTime, client, head, number }
  }

  #seeLast(fields: string[]) {
    const [records, leftOut, unreadable] = fields.slice(0, 3).map(Number) as [number, number, number]
    const [stated, id, proof, signature] = fields.slice(3) as [string, string, string, string]
    const [{ header, shown }, end, digest] = [this.#lines, this.#end, Buffer.from(stated, 'hex')]
    check(end && end.asOf >= header.until, 'No line shows that the export ended after its range.')
    check(
      digest.equals(this.#lines.digest) && records === shown.records && unreadable === shown.unreadable,
      'The last line does not match the others.',
    )
    const exporter = this.#keyOf(id, proof)
    const claim = encodeArray(this.#cluster, exporter.client, digest, records, leftOut, unreadable)
    check(
      hasSigned(exporter.key, 'export', claim, Buffer.from(signature, 'hex')),
      'The exporter has not signed the file.',
    )
    const { version, ...scope } = header
    const listsAll = version === 4 && scope.partitionId !== undefined
    checkVersion4(!listsAll || leftOut === this.#lines.erasedOrExpired, 'The last line counts other withheld records.')
    this.#groups?.verifyKept(this.#longest!)
    const checkedForMissing = this.#numbers?.verifySequence(this.#longest!.rulesVersion) ?? false
    return {
      ...scope,
      ...shown,
      statedLeftOut: leftOut,
      checkedForMissing,
      isComplete: checkedForMissing && leftOut + unreadable === 0,
      asOf: end.asOf,
      exporter,
      writers: [...this.#signers],
      restores: this.#longest!.starts.map(({ generation, startedAt }) => ({ generation, startedAt })),
      checkpoints: [...this.#largest.values(), end.note],
    }
  }
}
