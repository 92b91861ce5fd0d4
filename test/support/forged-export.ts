/** Changes a self-contained export as its dishonest exporter could. Each line has its line feed. */
import { Trailer } from '@cipherlog/verify/export-lines'
import { utf8 } from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { signLabelled } from '@cipherlog/crypto/signature'
import {
  claimOf,
  evidenceLine,
  kindOfLine,
  parseEvidence,
  type LastLine,
  type Totals,
} from '../../packages/verify/src/export/evidence-lines.ts'

const isRecord = (line: string | undefined): boolean => line?.startsWith('{"position":') === true

/**
 * Replaces the last line by one that fits the others.
 * @param identity - the exporter that the last line names.
 * @param changes - without them, the records are counted again, and `leftOut` stays unless lines list such records.
 */
export function resigned(
  lines: readonly string[],
  identity: { readonly secretKey: Uint8Array },
  cluster: Uint8Array,
  changes: Partial<Totals> = {},
): string[] {
  const [earlier, trailer] = [lines.slice(0, -1), new Trailer()]
  for (const line of earlier) trailer.add(utf8(line))
  const unreadable = earlier.filter((line) => line.endsWith(',"unreadable":true}\n')).length
  const records = earlier.filter((line) => isRecord(line) && /,"proof":"[^"]*"\}\n$/.test(line)).length
  const leftOut = earlier.filter((line) => line.endsWith(',"withheld":"erased-or-expired"}\n')).length
  const totals = { records, unreadable, ...(leftOut > 0 && { leftOut }), ...changes }
  const last = { ...(parseEvidence('records', lines.at(-1)!, lines.length) as LastLine), ...totals }
  const claim = { ...last, digest: trailer.digest }
  const signature = signLabelled(identity.secretKey, labels.export, claimOf(cluster, claim))
  return [...earlier, evidenceLine({ ...claim, signature })]
}

/**
 * Drops records, and each `leaf` line that loses its last record. The last line stays as it is.
 * @param isCut - gets the line of each record, and its number among the records, from 0.
 */
export function withoutRecord(lines: readonly string[], isCut: (line: string, index: number) => boolean): string[] {
  let index = 0
  const kept = lines.filter((line) => !isRecord(line) || !isCut(line, index++))
  return kept.filter((line, at) => kindOfLine(line) !== 'leaf' || isRecord(kept[at + 1]))
}

/** The line of a record of version 4 without its content. Any other line stays as it is. */
export function asWithheld(line: string, because: 'erased-or-expired' | 'by-exporter' = 'erased-or-expired'): string {
  return line.replace(/^(\{"position":.*?"op":"\w+"(?:,"number":\d+)?),.*/, `$1,"withheld":"${because}"}`)
}
