/**
 * Builds the heads and bodies of a whole bundle. All contents are sealed in one call, and their digests go straight
 * into the heads. Sealing command by command takes ten times as long.
 *
 * `sealContent` with {@link ClientSession.seal} is the slow reference: the same commands give the same bytes.
 */
import { encode, type Random } from '@cipherlog/core'
import { contentAt, sealedBytes, sealValues } from '@cipherlog/crypto/seal'
import { commandHead, commandsPerBundleMax, type CommandHead } from '@cipherlog/format'
import type { HeadParts, HeadTemplate } from './head-template.ts'
import type { SealedCommand } from './session.ts'

const idBytes = 16
const keyBytes = 32
const digestBytes = 32

// Sealing is synchronous, so all bundles share these arrays. Allocating them costs more than sealing a short value.
const ids = new Uint8Array(idBytes * commandsPerBundleMax)
const contentKeys = new Uint8Array(keyBytes * commandsPerBundleMax)
const places = new Uint32Array(4 * commandsPerBundleMax)
/** Holds the contexts of a bundle, and then its heads. It grows to the size of the largest bundle. */
let encoded = new Uint8Array(4096)

/** A command of suite 1 whose content is sealed when its bundle leaves. */
export interface OpenCommand {
  readonly template: HeadTemplate
  readonly key: Uint8Array | undefined
  readonly args: Uint8Array | undefined
  readonly contentKey: Uint8Array
  readonly content: Uint8Array
}

export type Command = OpenCommand | SealedCommand

const valueBytesOf = ({ content, template }: OpenCommand): number => sealedBytes(content.length, template.valueFormat)

/** Upper bounds of the space that a command takes in its bundle, for its encoded head and for its bodies. */
export function sizeOf(command: Command): { readonly headBytes: number; readonly bodyBytes: number } {
  if ('template' in command) {
    return { headBytes: command.template.headBytesMax, bodyBytes: valueBytesOf(command) }
  }
  const { head } = command
  const { ciphertext, proof, wraps } = head
  const bodyBytes = (ciphertext?.bytes ?? 0) + (proof?.bytes ?? 0) + (wraps?.bytes ?? 0)
  return { headBytes: headBytesMax(head), bodyBytes }
}

/** An upper bound of the size of an encoded head. Encoding it just to measure it takes 2 µs. */
export function headBytesMax({ namespace, op, key, circuit, args, ciphertext, proof, wraps }: CommandHead): number {
  const texts = namespace.length + op.length + (key?.length ?? 0) + (circuit?.length ?? 0) + (args?.length ?? 0)
  const bodies = Number(ciphertext !== undefined) + Number(proof !== undefined) + Number(wraps !== undefined)
  return 102 + texts + 44 * bodies
}

/** @returns the encoded heads and the bodies of all commands, one after the other. `heads` is valid until the next call. */
export function sealTogether(
  commands: readonly Command[],
  random: Random,
): { readonly heads: Uint8Array; readonly body: Uint8Array } {
  let [headBytes, bodyBytes, contextBytes, count] = [0, 0, 0, 0]
  for (const command of commands) {
    const size = sizeOf(command)
    headBytes += size.headBytes
    bodyBytes += size.bodyBytes
    if (!('template' in command)) continue
    contextBytes += command.template.contextBytes
    count++
  }
  const body = new Uint8Array(bodyBytes)
  const encodedBytes = Math.max(contextBytes, headBytes)
  if (encoded.length < encodedBytes) encoded = new Uint8Array(encodedBytes)
  const parts: HeadParts[] = []
  ids.set(random.bytes(idBytes * count))
  let [at, contextEnd] = [0, 0]
  for (const command of commands) {
    if (!('template' in command)) {
      const { ciphertext, proof, wraps } = command.bodies
      for (const part of [ciphertext, proof, wraps]) {
        if (part === undefined) continue
        body.set(part, at)
        at += part.length
      }
      continue
    }
    const { template, content, contentKey, key, args } = command
    const i = parts.length
    const own = { key, args, commandId: ids.subarray(idBytes * i, idBytes * (i + 1)) }
    parts.push(own)
    template.writeContext(encoded, contextEnd, own)
    contextEnd += template.contextBytes
    contentKeys.set(contentKey, keyBytes * i)
    places[4 * i] = contextEnd
    places[4 * i + 1] = at
    places[4 * i + 2] = content.length
    places[4 * i + 3] = template.valueFormat ?? 1
    body.set(content, at + contentAt)
    at += valueBytesOf(command)
  }
  const keys = contentKeys.subarray(0, keyBytes * count)
  let digests: Uint8Array
  try {
    const contexts = encoded.subarray(0, contextEnd)
    digests = sealValues({ contentKeys: keys, contexts, places: places.subarray(0, 4 * count), body, random })
  } finally {
    keys.fill(0)
  }

  let [end, sealed] = [0, 0]
  for (const command of commands) {
    if ('template' in command) {
      const digest = digests.subarray(digestBytes * sealed, digestBytes * (sealed + 1))
      end = command.template.writeHead(encoded, end, parts[sealed]!, digest, valueBytesOf(command))
      sealed++
    } else {
      const head = encode(commandHead, command.head)
      encoded.set(head, end)
      end += head.length
    }
  }
  return { heads: encoded.subarray(0, end), body }
}
