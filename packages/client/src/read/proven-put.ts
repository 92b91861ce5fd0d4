/** The result of a read before it is decrypted. */
import type { CommandHead } from '@cipherlog/format'

/** A proven put that is not opened yet. Without ciphertext, it is the command that left the name without a value. */
export interface ProvenPut {
  /** Its `key` is always present. */
  readonly head: CommandHead
  readonly client: Uint8Array
  readonly leaf: number
  readonly command: number
  readonly ciphertext: Uint8Array
  readonly treeSize: number
  /** The origin of the log that contains it. */
  readonly origin: string
  readonly logTime: number
}

export const isGone = ({ ciphertext }: ProvenPut): boolean => ciphertext.length === 0
