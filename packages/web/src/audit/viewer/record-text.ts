/** What a row says of a record besides its fields: its writer, its place, its changes, or why it has no content. */
import { toHex } from '@cipherlog/core'
import type { Value } from '@cipherlog/verify'
import { valueText } from '@cipherlog/verify/disclosure/disclosure-text'
import type { ListedRecord, OpenedRecord } from '@cipherlog/verify/export/verify-export'
import { countOfText } from '../../shell/text.ts'
import { momentText } from '../moment.ts'
import { fieldsOf } from './event-fields.ts'
import { shownText, typedText } from './event-text.ts'

/** Only a check against a trail knows of a revocation. */
export interface KnownWriter {
  readonly client: Uint8Array
  readonly label?: string | undefined
  readonly revocation?: { readonly logTime: number; readonly reason?: string | undefined } | undefined
}

export interface ShownWriter {
  readonly name: string
  /** A sentence, if the client has been revoked. */
  readonly revocation: string | undefined
}

/** One field of a version. It lacks `before` if it is new, and `after` if it is removed. */
export interface FieldChange {
  readonly name: string
  readonly before?: string
  readonly after?: string
}

export const textLengthMax = 120
const changesMax = 12

export function writerOf(client: Uint8Array, { label, revocation }: Omit<KnownWriter, 'client'> = {}): ShownWriter {
  const why = revocation?.reason ? `: ${shownText(revocation.reason, textLengthMax)}` : ''
  return {
    name: label === undefined ? toHex(client).slice(0, 8) : shownText(label, 40),
    revocation: revocation && `Revoked on ${momentText(revocation.logTime)}${why}`,
  }
}

export function placeOf({
  namespace,
  partition,
  name,
}: Pick<OpenedRecord, 'namespace' | 'partition' | 'name'>): string {
  // The deletion of a file is a row of its own, in the partition of the manifests.
  return [namespace, partition?.replace(/^cipherlog\/files\//, '') || undefined, name]
    .flatMap((part) => (part === undefined ? [] : shownText(part, 60)))
    .join(' › ')
}

const whyListed = {
  'erased-or-expired': 'Withheld as erased or expired.',
  unreadable: 'Withheld: the exporter says that nobody can open it.',
  'by-exporter': "Withheld by the exporter's choice.",
  unproven: 'Not proven:',
  'needs-trail': 'Not proven without the log:',
}

export function listedText({ because, claimed, isUnlocated }: ListedRecord, lengthMax = textLengthMax): string {
  if (claimed !== undefined) return `${whyListed[because]} ${shownText(claimed, lengthMax)}`
  return `${whyListed[because]}${isUnlocated ? ' Its time and its writer are not proven without the log.' : ''}`
}

/** @param previous - undefined if no earlier value is known, so that all fields are shown. */
export function changesOf(value: Value, previous: Value | undefined): { changes: FieldChange[]; note?: string } {
  const [after, before] = [fieldsOf(value), previous === undefined ? new Map<string, Value>() : fieldsOf(previous)]
  const whole = (each: Value | undefined) => (each === undefined ? undefined : valueText(each))
  const changed = [...new Set([...after.keys(), ...before.keys()])].filter(
    (path) => whole(after.get(path)) !== whole(before.get(path)),
  )
  const shown = (each: Value) => shownText(typedText(each), textLengthMax)
  const changes = changed.slice(0, changesMax).map((path) => ({
    name: shownText(path, 60),
    ...(before.has(path) && { before: shown(before.get(path)!) }),
    ...(after.has(path) && { after: shown(after.get(path)!) }),
  }))
  if (changed.length > changesMax)
    return { changes, note: `And ${countOfText(changed.length - changesMax, 'more field')}.` }
  return changed.length === 0 && previous !== undefined ? { changes, note: 'The same value again.' } : { changes }
}
