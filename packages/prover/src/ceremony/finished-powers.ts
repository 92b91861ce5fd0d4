// SPDX-License-Identifier: GPL-3.0-or-later
/**
 * Finished powers of tau from a public ceremony. A person who knows their secret can forge proofs, whatever the participants
 * add to the proving keys, and no check of the numbers can show that nobody knows it. So every participant accepts such
 * powers only by their hash.
 */
import { createHash } from 'node:crypto'
import { CipherlogError, equalBytes, toHex } from '@cipherlog/core'

/**
 * BLAKE2b-512 of `powersOfTau28_hez_final_08.ptau` to `_13.ptau`, from the Perpetual Powers of Tau, as the README of snarkjs
 * lists them. Larger files do not fit into a ceremony.
 */
const wellKnownPowers: readonly string[] = [
  'd6a8fb3a04feb600096c3b791f936a578c4e664d262e4aa24beed1b7a9a96aa5eb72864d628db247e9293384b74b36ffb52ca8d148d6e1b8b51e279fdf57b583',
  '94f108a80e81b5d932d8e8c9e8fd7f46cf32457e31462deeeef37af1b71c2c1b3c71fb0d9b59c654ec266b042735f50311f9fd1d4cadce47ab234ad163157cb5',
  '6cfeb8cda92453099d20120bdd0e8a5c4e7706c2da9a8f09ccc157ed2464d921fd0437fb70db42104769efd7d6f3c1f964bcf448c455eab6f6c7d863e88a5849',
  '47c282116b892e5ac92ca238578006e31a47e7c7e70f0baa8b687f0a5203e28ea07bbbec765a98dcd654bad618475d4661bfaec3bd9ad2ed12e7abc251d94d33',
  'ded2694169b7b08e898f736d5de95af87c3f1a64594013351b1a796dbee393bd825f88f9468c84505ddd11eb0b1465ac9b43b9064aa8ec97f2b73e04758b8a4a',
  '58efc8bf2834d04768a3d7ffcd8e1e23d461561729beaac4e3e7a47829a1c9066d5320241e124a1a8e8aa6c75be0ba66f65bc8239a0542ed38e11276f6fdb4d9',
]

/** The hash by which such files are published. */
export const hashOfPowers = (file: Uint8Array): Uint8Array =>
  new Uint8Array(createHash('blake2b512').update(file).digest())

/** @throws CipherlogError `ERR_CEREMONY_POWERS` unless the hash is well known, or is `trusted`. */
export function checkFinishedPowers(hash: Uint8Array, trusted: Uint8Array | undefined): void {
  if (trusted === undefined ? wellKnownPowers.includes(toHex(hash)) : equalBytes(hash, trusted)) return
  throw new CipherlogError(
    'ERR_CEREMONY_POWERS',
    trusted === undefined
      ? 'The finished powers of tau are not well known, and their maker could forge proofs. Use powersOfTau28_hez_final_12.ptau, or give the BLAKE2b-512 hash that a public ceremony has published for its file (--trust-powers).'
      : 'The finished powers of tau do not have the hash that you trust. Do not use them.',
    { details: { hash } },
  )
}
