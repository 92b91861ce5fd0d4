/** The lines that every version of an export has (docs/reference/protocol.md "Exports with proofs"). */
import { isUtf8 } from 'node:buffer'
import { type Append, isBefore, type Order } from './appends.ts'
import { type Check, checksOf, fromBase64, Refusal, sha256 } from './primitives.ts'
import { openValue, toJson } from './value.ts'

const check: Check = checksOf('exports')
const checkVersion4: Check = checksOf('version-4')

export interface LineOptions {
  readonly namespace: string
  readonly partitionId?: string
  readonly trustWriter?: boolean
}

export const isRecord = (line: string) => line.startsWith('{"position":"')
export const positionIn = (line: string): string => line.split('"', 4)[3] ?? ''

/** Reads an export once, and writes the line of each record again from its proven append. */
export class Lines {
  readonly header: ReturnType<typeof parseHeader>
  readonly shown = { records: 0, unreadable: 0, binding: 'committed' }
  /** The lines that call their record erased or expired. */
  erasedOrExpired = 0
  /** Of the lines before the current one. */
  digest: Buffer = Buffer.alloc(32)
  readonly #file: Buffer
  readonly #options: LineOptions
  readonly #latest = new Map<number, Order>()
  readonly #partitions = new Map<string | undefined, string | undefined>()

  constructor(file: Buffer, options: LineOptions) {
    this.#file = file
    this.#options = options
    this.header = parseHeader(file.toString('utf8', 0, file.indexOf('\n')), options)
  }

  /** Visits the lines after the header, and names the line in a refusal. Returns the number of all lines. */
  forEach(visit: (line: string, isLast: boolean) => void): number {
    const file = this.#file
    let number = 0
    for (let at = 0; at < file.length;) {
      number++
      const end = file.indexOf('\n', at) + 1 || file.length
      const [bytes, line] = [file.subarray(at, end), file.toString('utf8', at, end - 1)]
      try {
        check(isUtf8(bytes) && bytes.at(-1) === 0x0a, 'The line is not UTF-8, or lacks its line feed.')
        if (number > 1) visit(line, end === file.length)
      } catch (error) {
        if (error instanceof Refusal) error.message = `Line ${number}: ${error.message}`
        throw error
      }
      this.digest = sha256(this.digest, `${line}\n`)
      at = end
    }
    return number
  }

  /** @returns what the line says about the content. */
  compare(line: string, append: Append, cluster: Buffer): 'shown' | 'unreadable' | 'erased-or-expired' {
    const { order, logTime, client, head, number } = append
    const isOfVersion4 = this.header.version === 4
    const position = positionIn(line)
    const log = this.header.partitionId === undefined ? order[0] : 0
    check(
      isBefore(this.#latest.get(log) ?? [-1, 0, 0], order),
      `The record at ${position} is repeated or out of order.`,
    )
    this.#latest.set(log, order)
    const named = isOfVersion4 ? { namespace: head.namespace, op: head.op, number } : {}
    const fields = { position, time: new Date(logTime), client, ...named }
    if (this.header.version > 1 && line === toJson({ ...fields, unreadable: true })) {
      this.shown.unreadable++
      return 'unreadable'
    }
    if (isOfVersion4 && line === toJson({ ...fields, withheld: 'erased-or-expired' })) {
      this.erasedOrExpired++
      return 'erased-or-expired'
    }
    checkVersion4(!line.endsWith(',"withheld":"by-exporter"}'), `The exporter has withheld the record at ${position}.`)
    const proofAt = line.lastIndexOf(',"proof":"')
    check(proofAt >= 0, `The record at ${position} has no proof.`)
    const proof = line.slice(proofAt + ',"proof":"'.length, -2)
    const bytes = fromBase64(proof)
    const sealed = { messageKey: bytes.subarray(0, 32), ciphertext: bytes.subarray(32) }
    const { partition, tags, by, reason, value } = openValue(
      { cluster, client, head },
      sealed,
      this.#options.trustWriter,
    )
    check(
      line === toJson({ ...fields, partition, tags, ...(isOfVersion4 && { by, reason }), value, proof }, isOfVersion4),
      `The record at ${position} shows another text than the log has.`,
    )
    const id = head.key?.toString('hex')
    check(
      (id === undefined) === (partition === undefined) && (this.#partitions.get(id) ?? partition) === partition,
      `The record at ${position} is sealed for another partition.`,
    )
    this.#partitions.set(id, partition)
    if (head.valueFormat !== 2) this.shown.binding = 'writer'
    this.shown.records++
    return 'shown'
  }
}

function parseHeader(line: string, { namespace, partitionId }: LineOptions) {
  const [, digit, from = '', to = ''] =
    /^\{"cipherlogExport":([1-4]),.*"since":"(.*)","until":"(.*)"/.exec(line.slice(0, 1024)) ?? []
  const [version, since, until] = [Number(digit), new Date(from), new Date(to)]
  check(
    since < until && /^[0-9a-f]{32}$/.test(partitionId ?? '0'.repeat(32)),
    'The header or the partition id is malformed.',
  )
  check(
    line === toJson({ cipherlogExport: version, namespace, partitionId, since, until }),
    'The header is not that of this namespace and partition.',
  )
  return { version, namespace, partitionId, since: since.getTime(), until: until.getTime() }
}
