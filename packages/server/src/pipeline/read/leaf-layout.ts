/**
 * The offsets and digests of the values of a leaf, so that one value can be read and checked without decoding the bundle.
 *
 * ```
 * length of the signed bytes u32 ‖ length of all bodies u32 ‖ for each command: start u32 ‖ length u32 ‖ SHA-256
 * ```
 */
import { equalBytes, readU32, writeU32 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import type { TrailLeaf } from '../trail-leaves.ts'

const [headerBytes, rowBytes] = [8, 40]
const rowAt = (command: number): number => headerBytes + command * rowBytes

export class LeafLayout {
  readonly bytes: Uint8Array

  constructor(bytes: Uint8Array) {
    this.bytes = bytes
  }

  static of({ signed, bundle }: TrailLeaf): LeafLayout {
    const heads = bundle?.heads ?? []
    const bytes = new Uint8Array(rowAt(heads.length))
    let start = 0
    for (const [command, { ciphertext, proof }] of heads.entries()) {
      writeU32(bytes, rowAt(command), start)
      if (ciphertext !== undefined) {
        writeU32(bytes, rowAt(command) + 4, ciphertext.bytes)
        bytes.set(ciphertext.sha256, rowAt(command) + 8)
      }
      start += (ciphertext?.bytes ?? 0) + (proof?.bytes ?? 0)
    }
    writeU32(bytes, 0, signed.length)
    writeU32(bytes, 4, start)
    return new LeafLayout(bytes)
  }

  get signedBytes(): number {
    return readU32(this.bytes, 0)
  }

  get bodyBytes(): number {
    return readU32(this.bytes, 4)
  }

  get commands(): number {
    return (this.bytes.length - headerBytes) / rowBytes
  }

  startOf(command: number): number {
    return command < this.commands ? readU32(this.bytes, rowAt(command)) : this.bodyBytes
  }

  /** 0 if the command has no ciphertext. */
  lengthOf(command: number): number {
    return command < this.commands ? readU32(this.bytes, rowAt(command) + 4) : 0
  }

  endOf(command: number): number {
    return this.startOf(command) + this.lengthOf(command)
  }

  /** Whether these bytes have the digest in the head of the command. */
  matches(command: number, ciphertext: Uint8Array): boolean {
    return equalBytes(sha256(ciphertext), this.bytes.subarray(rowAt(command) + 8, rowAt(command + 1)))
  }
}
