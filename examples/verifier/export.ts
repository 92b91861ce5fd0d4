/** Writes each line of an export again from the trail, and compares it (docs/reference/protocol.md "Exports with proofs"). */
import { isUtf8 } from 'node:buffer'
import { type Append, Appends, compareAge, isBefore, type Order } from './appends.ts'
import { type Check, checksOf, fromBase64, sha256 } from './primitives.ts'
import type { Trails } from './trail.ts'
import { openValue, toJson } from './value.ts'

const check: Check = checksOf('exports')

export interface ExportOptions {
  readonly namespace: string
  readonly partitionId?: string
  /** The encoded entries of all groups. */
  readonly directory?: readonly Buffer[]
  readonly trustWriter?: boolean
  readonly acceptUnreadable?: boolean
}

/** The caller must compare `since` and `until` of the result with the range that it has asked for. */
export function verifyExport(file: Buffer, trails: Trails, options: ExportOptions) {
  check(isUtf8(file) && file.at(-1) === 0x0a, 'The file is not lines of UTF-8.')
  const lines = linesOf(file)
  const header = lines.next().value!
  const { version, ...scope } = parseHeader(header, options)
  const appends = new Appends(trails, scope, options.directory ?? [])
  const unshown = new Map(appends.owed)
  const [latest, partitions] = [new Map<number, Order>(), new Map<string | undefined, string | undefined>()]
  const counts = { records: 0, erased: 0, expired: 0, expiredAfterShown: 0, unreadable: 0 }
  let oldest: Append | undefined
  let [digest, binding] = [sha256(Buffer.alloc(32), `${header}\n`), 'committed']
  let line = lines.next().value
  for (; line?.startsWith('{"position":"'); line = lines.next().value) {
    digest = sha256(digest, `${line}\n`)
    const position = line.split('"', 4)[3]!
    const append = unshown.get(position)
    check(append, 'A record is repeated, or is no applied append of this export.')
    unshown.delete(position)
    const { order, logTime, client, head } = append
    const log = scope.partitionId === undefined ? order[0] : 0
    check(!isBefore(order, latest.get(log) ?? order), `The record at ${position} is out of order.`)
    latest.set(log, order)
    const fields = { position, time: new Date(logTime), client }
    if (version === 2 && line === toJson({ ...fields, unreadable: true })) {
      check(
        options.acceptUnreadable,
        `The record at ${position} is withheld. To accept that, pass --accept-unreadable.`,
      )
      counts.unreadable++
      continue
    }
    const proofAt = line.lastIndexOf(',"proof":"')
    check(proofAt >= 0, `The record at ${position} has no proof.`)
    const proof = line.slice(proofAt + ',"proof":"'.length, -2)
    const bytes = fromBase64(proof)
    const sealed = { messageKey: bytes.subarray(0, 32), ciphertext: bytes.subarray(32) }
    const { partition, tags, value } = openValue(
      { cluster: trails.chain.trust.cluster, client, head },
      sealed,
      options.trustWriter,
    )
    check(
      line === toJson({ ...fields, partition, tags, value, proof }),
      `The record at ${position} shows another text than the log has.`,
    )
    const id = head.key?.toString('hex')
    check(
      (id === undefined) === (partition === undefined) && (partitions.get(id) ?? partition) === partition,
      `The record at ${position} is sealed for another partition.`,
    )
    partitions.set(id, partition)
    if (head.valueFormat !== 2) binding = 'writer'
    counts.records++
    appends.seeShown(append)
    if (!oldest || compareAge(append, oldest) < 0) oldest = append
  }
  for (const [position, append] of unshown) {
    const excuse = appends.excuseOf(append)
    check(excuse, `The record at ${position} is missing.`)
    counts[excuse]++
    if (excuse === 'expired' && oldest && compareAge(oldest, append) < 0) counts.expiredAfterShown++
  }
  const last = {
    records: counts.records,
    leftOut: unshown.size,
    unreadable: version === 2 ? counts.unreadable : undefined,
    digest,
  }
  check(line === toJson(last) && lines.next().done, 'The last line does not match the others.')
  const restores = appends.restores.map(({ startedAt }) => startedAt).filter((time) => time >= scope.since)
  return { ...scope, ...counts, binding, restores: restores.toSorted((a, b) => a - b) }
}

function parseHeader(line: string, { namespace, partitionId }: ExportOptions) {
  const [, digit, from = '', to = ''] =
    /^\{"cipherlogExport":([12]),.*"since":"(.*)","until":"(.*)"/.exec(line.slice(0, 1024)) ?? []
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

function* linesOf(file: Buffer): Generator<string, undefined> {
  for (let at = 0; at < file.length;) {
    const end = file.indexOf('\n', at)
    yield file.toString('utf8', at, end)
    at = end + 1
  }
}
