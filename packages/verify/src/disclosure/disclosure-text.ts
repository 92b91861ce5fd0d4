/**
 * A verified disclosure in words, for the command and the page.
 *
 * Invariant: the writer chooses names and values, so each is one line without control or invisible characters. It can
 * therefore neither pose as another line nor reorder one.
 */
import { toHex, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import type { Value } from '@cipherlog/value/content'
import type { VerifiedDisclosure } from './verify-disclosure.ts'
import { jsonOf } from '../export-lines.ts'

/** Longer bytes are shown by their size and digest. */
const bytesShownMax = 64
/** About half a screen. */
const charactersShownMax = 2000

export interface DisclosureText {
  readonly facts: readonly (readonly [label: string, text: string])[]
  /** Each continues the sentence "It does not prove". */
  readonly notProven: readonly string[]
  /** The file rests on a restore that nothing confirms, so operators alone could have forged it. */
  readonly mayBeOfOperators: boolean
  /** The value as a file, if it is binary or is not shown in full. */
  readonly file: ValueFile | undefined
}

export interface ValueFile {
  readonly bytes: Uint8Array
  readonly extension: 'bin' | 'txt' | 'json'
}

/** @param demanded - the options with which the file was verified. */
export function disclosureText(
  verified: VerifiedDisclosure,
  demanded: { readonly writerKey?: unknown; readonly policyChain?: unknown } = {},
): DisclosureText {
  const { writerKey, restores, operatorChanges } = verified
  const isPinned = (demanded.writerKey ?? demanded.policyChain) !== undefined
  const mayBeOfOperators = restores.length > 0 && !isPinned
  const { position, namespace, op, name, partition, partitionId, tags, value, client, logTime, expiresAt, binding } =
    verified
  const [{ by, reason }, { label }] = [verified, verified.writer]
  const isSigned = verified.restsOn === 'signature'
  const { text, file } = value === undefined ? {} : shorten(value)
  const facts = {
    position,
    'log time': timeText(logTime),
    client: toHex(client),
    'its label': label && valueText(label),
    'its key': writerKey && toHex(writerKey),
    command: `${op} in ${namespace}: applied`,
    partition: partition === undefined ? undefined : valueText(partition),
    'partition id': partitionId,
    tags: tags && valueText(tags),
    name: op === 'append' && name === '' ? undefined : valueText(name),
    value: text,
    by: by && `${valueText(by)}, as that client says`,
    reason: reason && valueText(reason),
    'as a file': file && sizeAndDigest(file.bytes),
    expires: expiresAt === undefined ? undefined : timeText(expiresAt),
    binding: binding === 'committed' ? 'the ciphertext has no other content' : 'only if the writer was honest',
    'rests on': isSigned
      ? 'the signature of that key for the content, and a quorum of replicas for the time and the verdict'
      : "a quorum of replicas alone: this file has version 1, which lacks the writer's key",
    tree: verified.checkpoint.rescued && 'signed by operators in a rescue, in place of the replicas',
  }
  return {
    facts: [
      ...Object.entries(facts).flatMap(([label, text]) => (text === undefined ? [] : [[label, text] as const])),
      ...restores.map(
        ({ generation, startedAt }) =>
          ['restore', `generation ${generation} from ${timeText(startedAt)}, signed by operators alone`] as const,
      ),
      ...operatorChanges.map(
        ({ event, threshold, keys }) =>
          ['operators', `from key event ${event}: ${threshold} of ${keys.map(toHex).join(', ')}`] as const,
      ),
    ],
    mayBeOfOperators,
    file,
    notProven: [
      ...(restores.length > 0 && demanded.policyChain === undefined
        ? [
            `that its restores took place: present or former operators alone could have forged them, with ${isPinned ? 'the time and the verdict' : 'the whole record'}, which the cluster's policy chain reveals`,
          ]
        : []),
      ...(isSigned && demanded.writerKey === undefined
        ? [
            "that the key is this client's: present or former operators can register any key, so compare it with the writer's own",
          ]
        : []),
      ...(binding === 'writer' ? ['that its writer has prepared no second content for somebody else'] : []),
      'that this record is the newest, or that the log still has it',
      op === 'append' ? 'that readers can open it' : 'that readers can open it, or find it under this name',
      isSigned
        ? "that the time, the verdict and the writer's rights are true: a quorum of present or former replicas could misstate them, which an audit reveals"
        : 'that this client wrote it: a quorum of present or former replicas could have forged the whole file, which an audit reveals',
    ],
  }
}

/** Bytes stay as they are, a text becomes UTF-8, and any other value becomes JSON with its bytes in hex. */
export function valueFile(value: Value): ValueFile {
  if (value instanceof Uint8Array) return { bytes: value, extension: 'bin' }
  if (typeof value === 'string') return { bytes: utf8(value), extension: 'txt' }
  return { bytes: utf8(`${jsonOf(value)}\n`), extension: 'json' }
}

function shorten(value: Value): { text?: string; file?: ValueFile | undefined } {
  if (value instanceof Uint8Array) {
    return { text: value.length > bytesShownMax ? 'binary' : hexText(value), file: valueFile(value) }
  }
  let isWhole = true
  const text = valueText(value, (bytes) => {
    if (bytes.length <= bytesShownMax) return hexText(bytes)
    isWhole = false
    return `<${sizeAndDigest(bytes)}>`
  })
  if (text.length <= charactersShownMax) return { text, file: isWhole ? undefined : valueFile(value) }
  return { text: `begins with ${text.slice(0, charactersShownMax).toWellFormed()}…`, file: valueFile(value) }
}

const hexText = (bytes: Uint8Array): string => `h'${toHex(bytes)}'`
const sizeAndDigest = (bytes: Uint8Array): string => `${bytes.length} bytes, SHA-256 ${toHex(sha256(bytes))}`

/** Like JSON, with bytes as `h'00ff'` and dates without quotation marks, so that no text looks like another type. */
export function valueText(value: Value, bytesText: (bytes: Uint8Array) => string = hexText): string {
  if (typeof value === 'string') return visibleText(JSON.stringify(value))
  if (typeof value !== 'object' || value === null) return Object.is(value, -0) ? '-0' : String(value)
  if (value instanceof Uint8Array) return bytesText(value)
  if (value instanceof Date) return value.toISOString()
  if (Array.isArray(value)) return `[${value.map((inner) => valueText(inner, bytesText)).join(', ')}]`
  const fields = Object.entries(value).map(([name, inner]) => `${valueText(name)}: ${valueText(inner, bytesText)}`)
  return `{${fields.join(', ')}}`
}

/** Spells out the characters that hide, break or reorder text. */
export const visibleText = (text: string): string => text.replaceAll(invisible, escaped)

const invisible = /[\p{C}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}]/gu
const escaped = (character: string): string => `\\u{${character.codePointAt(0)!.toString(16)}}`

const timeText = (ms: number): string => new Date(ms).toISOString()
