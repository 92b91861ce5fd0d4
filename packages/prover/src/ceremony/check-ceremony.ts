// SPDX-License-Identifier: GPL-3.0-or-later
/** Verifies the numbers of a ceremony with snarkjs, after its layout and its points have been checked. */
import type * as Snarkjs from 'snarkjs'
import type { Ceremony, OnCeremonyProgress } from './ceremony-file.ts'
import { checkPoints } from './check-points.ts'
import { badFile } from './sections.ts'

/**
 * Checks every number of the file, in this order: that no secret can leak into it, and that it follows from what the people
 * have added.
 * @throws CipherlogError `ERR_CEREMONY_FILE`
 */
export async function checkCeremony(
  { powersOfTau, zKey }: typeof Snarkjs,
  curve: Snarkjs.Curve,
  ceremony: Ceremony,
  onProgress: OnCeremonyProgress,
): Promise<void> {
  const { sections, contributions, file: tau, isFinished } = ceremony.powersOfTau
  onProgress('Checking the powers of tau')
  const of = (from: ReadonlyMap<number, Uint8Array>, ids: readonly number[]) => ids.map((id) => from.get(id)!)
  // Finished powers are known by their hash, and no secret is multiplied into them.
  if (!isFinished) await checkPoints(curve, { g1: of(sections, [2, 4, 5]), g2: of(sections, [3, 6]) })
  // A new file has no contributions yet, and snarkjs rejects such a file.
  if (contributions.length > 0) await checked('powers of tau', (logger) => powersOfTau.verify(copy(tau), logger))
  for (const { circuit, file: key, sections: parts } of ceremony.provingKeys) {
    onProgress(`Checking the key of ${circuit.id}`)
    const deltaAt = parts.get(2)!.length - 192
    const delta = parts.get(2)!.subarray(deltaAt)
    const [g1, g2] = [[delta.subarray(0, 64), ...of(parts, [8, 9])], [delta.subarray(64)]]
    await checkPoints(curve, { g1, g2 })
    await checked(`key of ${circuit.id}`, (logger) =>
      zKey.verifyFromR1cs(copy(circuit.r1cs), copy(tau), copy(key), logger),
    )
  }
}

/**
 * @param verify - a call of snarkjs. It throws, or resolves with false after writing the reason to the logger or the
 * console.
 */
async function checked(what: string, verify: (logger: Snarkjs.SnarkjsLogger) => Promise<boolean>): Promise<void> {
  const found: string[] = []
  const note = (message: string) => void found.push(message)
  const ignore = () => {}
  const { log } = console
  console.log = note
  try {
    if (await verify({ debug: ignore, info: ignore, warn: ignore, error: note })) return
  } catch (cause) {
    throw badFile(`has a wrong ${what}`, cause)
  } finally {
    console.log = log
  }
  throw badFile(`has a wrong ${what} (${found.join(' ').trim()})`)
}

/** Calls in progress. snarkjs has one curve for all, and threads that it keeps until the curve ends. */
let users = 0

export async function withSnarkjs<T>(use: (snarkjs: typeof Snarkjs, curve: Snarkjs.Curve) => Promise<T>): Promise<T> {
  let curve: Snarkjs.Curve | undefined
  // Counted first, so that another call does not terminate the curve that this one is about to get.
  users++
  try {
    const snarkjs = await import('snarkjs')
    curve = await snarkjs.curves.getCurveFromName('bn128')
    return await use(snarkjs, curve)
  } finally {
    if (--users === 0) await curve?.terminate()
  }
}

/** snarkjs takes the whole buffer behind some views. */
export const copy = (bytes: Uint8Array): Uint8Array => new Uint8Array(bytes)

/** The bytes that a call of snarkjs writes to a file. */
export async function inMemory(write: (to: Snarkjs.MemoryFile) => Promise<unknown>): Promise<Uint8Array> {
  const to: Snarkjs.MemoryFile = { type: 'mem' }
  await write(to)
  return to.data!
}
