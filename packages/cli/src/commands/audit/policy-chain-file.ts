/** Reads the file that `--policy-chain` names. */
import { UsageError } from '@cipherlog/common/exit-codes'
import { readBytes } from '@cipherlog/common/files'
import { decode, DecodeError } from '@cipherlog/core'

/** A decoding error of the verifier would seem to be about the disclosure or the export. */
export async function readPolicyChain(file: string): Promise<Uint8Array> {
  const { policyChain, policyChainBytesMax } = await import('@cipherlog/format/policy-chain')
  const bytes = await readBytes(file, policyChainBytesMax)
  try {
    decode(policyChain, bytes)
  } catch (cause) {
    if (!(cause instanceof DecodeError)) throw cause
    throw new UsageError(`${file} is not a policy chain. Name the file policy-chain of a trail.`)
  }
  return bytes
}
