// SPDX-License-Identifier: GPL-3.0-or-later
/**
 * The file of a ceremony for the circuits of this release, made in seconds: its points are those of the development keys,
 * one of which has one more secret in it. Its contributors are invented, so it fails `verifyCeremony`, but passes the
 * checks of writers, which know a file by its hash.
 */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { concatBytes, utf8 } from '@cipherlog/core'
import { verificationKeyFromSnarkjs } from '@cipherlog/proof'
import type { MemoryFile } from 'snarkjs'
import { artifactPaths, ceremonyCircuits, defaultArtifactsDirectory } from '../artifacts.ts'
import { encodeCeremony, hashOf } from './ceremony-file.ts'
import { withSnarkjs } from './check-ceremony.ts'

/** @returns the file, and the verification key of `sealed-amount-16` that goes with it. */
export async function ceremonyWithOtherKeys(): Promise<{ file: Uint8Array; verificationKey: Uint8Array }> {
  const people = ['ana', 'ben']
  const tau = await bytesOf(join(defaultArtifactsDirectory, 'artifacts/powers-of-tau-12.ptau'))
  const circuits = await ceremonyCircuits()
  const [first, ...others] = await Promise.all(
    circuits.map(async ({ id }) => bytesOf((await artifactPaths(id)).provingKey)),
  )
  const [changed, verificationKey] = await withSnarkjs(async ({ zKey }) => {
    const to: MemoryFile = { type: 'mem' }
    await zKey.contribute(first!, to, 'ana', 'a test')
    return [to.data!, verificationKeyFromSnarkjs(await zKey.exportVerificationKey(to.data!))] as const
  })
  const keys = [changed, ...others]
  const file = encodeCeremony({
    version: 1,
    people: people.length,
    powersOfTau: withContributions(tau, 7, concatBytes(u32(2), ...people.map((name) => contribution(1496, name)))),
    provingKeys: circuits.map((circuit, i) => ({
      circuit: circuit.id,
      r1cs: hashOf(circuit),
      provingKey: withContributions(
        keys[i]!,
        10,
        concatBytes(new Uint8Array(64), u32(2), ...people.map((name) => contribution(384, name))),
      ),
    })),
  })
  return { file, verificationKey }
}

const bytesOf = async (path: string) => new Uint8Array(await readFile(path))

function contribution(typeAt: number, name: string): Uint8Array {
  return concatBytes(new Uint8Array(typeAt), u32(0), u32(name.length + 2), Uint8Array.of(1, name.length), utf8(name))
}

/** A file of snarkjs with another section `id`. */
function withContributions(file: Uint8Array, id: number, section: Uint8Array): Uint8Array {
  const view = new DataView(file.buffer, file.byteOffset)
  const parts = [file.subarray(0, 12)]
  for (let at = 12; at < file.length;) {
    const end = at + 12 + view.getUint32(at + 4, true)
    if (view.getUint32(at, true) === id) parts.push(u32(id), u32(section.length), u32(0), section)
    else parts.push(file.subarray(at, end))
    at = end
  }
  return concatBytes(...parts)
}

function u32(value: number): Uint8Array {
  const bytes = new Uint8Array(4)
  new DataView(bytes.buffer).setUint32(0, value, true)
  return bytes
}
