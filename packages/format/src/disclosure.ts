/**
 * Disclosures: one command with its receipt, its ciphertext and the key of this one value. Anyone can verify and read a
 * disclosure offline, and can open nothing else with it.
 */
import { bytes, constant, record, uint } from '@cipherlog/core'
import { bodiesBytesMax, bundleBytesMax, commandsPerBundleMax } from './command-bundle.ts'
import { formatVersion } from './common.ts'
import { policyChainBytesMax } from './policy-chain.ts'

const receiptBytesMax = policyChainBytesMax + 524_288
const signedBundleBytesMax = bundleBytesMax + 128

export const disclosure = record('disclosure', {
  version: [0, constant(formatVersion)],
  /** A `receipt` or a `group-receipt`. */
  receipt: [1, bytes(1, receiptBytesMax)],
  /** The `signed-command-bundle` of the receipt's leaf. */
  bundle: [2, bytes(1, signedBundleBytesMax)],
  /** The index of the command in the bundle. */
  command: [3, uint(commandsPerBundleMax - 1)],
  ciphertext: [4, bytes(1, bodiesBytesMax)],
  messageKey: [5, bytes(32)],
  /** The SHA-256 of `receipt`, which is the only field with bytes that the quorum's signature does not cover. */
  receiptSha256: [6, bytes(32)],
})

/** Largest encoded disclosure. */
export const disclosureBytesMax: number = receiptBytesMax + signedBundleBytesMax + bodiesBytesMax + 160

/** Whether a file begins as a disclosure does: a map of seven fields, key 0, and the version. No receipt begins so. */
export function beginsAsDisclosure(file: Uint8Array): boolean {
  return file[0] === 0xa7 && file[1] === 0 && file[2] === formatVersion
}
