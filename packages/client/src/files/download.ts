/**
 * Reads the parts of a file in their order. Each part is proven like any value.
 *
 * Invariant: the last part is yielded only if all parts together have the hash in the manifest.
 */
import { CipherlogError, toHex, VerificationError } from '@cipherlog/core'
import { sha256Stream } from '@cipherlog/crypto/hash'
import { partBytes, partCountOf, type Manifest } from '@cipherlog/value/file-manifest'
import { isBytes } from '@cipherlog/value/realm'
import type { CallOptions } from '../model/deadline.ts'
import type { Kv } from '../values/kv.ts'

/** Hides the round trips, and bounds the memory of a download. */
const partsAheadMax = 4

export async function* download(
  parts: Kv,
  { size, sha256 }: Manifest,
  options: CallOptions,
): AsyncGenerator<Uint8Array> {
  const count = partCountOf(size)
  const hash = sha256Stream()
  const reading: Promise<Uint8Array>[] = []
  let last: Uint8Array | undefined
  for (let index = 0, asked = 0; index < count; index++) {
    for (; asked < Math.min(count, index + partsAheadMax); asked++) {
      const read = readPart(parts, asked, Math.min(partBytes, size - asked * partBytes), options)
      // The error is reported when the part has its turn.
      read.catch(() => undefined)
      reading.push(read)
    }
    const bytes = await reading.shift()!
    hash.update(bytes)
    if (index < count - 1) yield bytes
    else last = bytes
  }
  if (toHex(hash.digest()) !== sha256) throw faultyFile('Its parts do not have the hash in its manifest')
  if (last !== undefined) yield last
}

async function readPart(
  parts: Kv,
  index: number,
  length: number,
  { timeoutMs, signal }: CallOptions,
): Promise<Uint8Array> {
  const name = String(index)
  // That a part is absent is at first the claim of one replica.
  const read =
    (await parts.get(name, { timeoutMs, signal })) ?? (await parts.get(name, { timeoutMs, signal, replicas: 'quorum' }))
  if (read === undefined) {
    throw new CipherlogError(
      'ERR_FILE_GONE',
      'A part of the file is gone, because the file was replaced, deleted or erased, or has expired. Discard what you have read, and look the file up again.',
    )
  }
  const bytes = read.value
  if (!isBytes(bytes) || bytes.length !== length)
    throw faultyFile(`Its part at ${read.position} does not have ${length} bytes`)
  return bytes
}

export function faultyFile(reason: string): VerificationError {
  return new VerificationError(
    'ERR_VERIFY_FILE',
    `The file is not valid. ${reason}, so a writer of the namespace is faulty. Discard what you have read, and store the file again.`,
  )
}
