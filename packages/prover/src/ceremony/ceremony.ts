// SPDX-License-Identifier: GPL-3.0-or-later
/**
 * The ceremony that creates the proving keys. Proofs cannot be forged as long as one participant discards their secret.
 * Each participant adds a secret to the powers of tau, and then to the proving key of every circuit. Kohlweiss, Maller,
 * Siim and Volkhov show in "Snarky Ceremonies" (2021) that no random beacon is needed at the end.
 *
 * The last contributor to the powers of tau is the first contributor to the proving keys. So with two people the file goes
 * from the first to the second and back. It is checked before a secret is added, and never trusted.
 *
 * A ceremony can also start from the finished powers of tau of a public ceremony. Each person then contributes only once.
 */
// A program that imports these sources has compiler settings of its own, which do not name the declarations.
/// <reference path="../snarkjs.d.ts" />
import { randomBytes } from 'node:crypto'
import { CipherlogError, equalBytes, refuseUnknownOptions, toHex, type OptionsOf } from '@cipherlog/core'
import { verificationKeyFromSnarkjs } from '@cipherlog/proof'
import type * as Snarkjs from 'snarkjs'
import {
  decodeCeremony,
  encodeCeremony,
  hashOf,
  keyContributions,
  namePattern,
  peopleMax,
  powerOf,
  sha256,
  type Ceremony,
  type CeremonyCircuit,
  type OnCeremonyProgress,
} from './ceremony-file.ts'
import { checkCeremony, copy, inMemory, withSnarkjs } from './check-ceremony.ts'
import { checkFinishedPowers, hashOfPowers } from './finished-powers.ts'
import { preparing } from './preparing.ts'
import { readFinishedPowersOfTau, type Contribution } from './sections.ts'

export interface CeremonyOptions {
  readonly circuits: readonly CeremonyCircuit[]
  readonly onProgress?: OnCeremonyProgress | undefined
  /** The BLAKE2b-512 hash of finished powers of tau that the caller trusts, besides the well-known ones. */
  readonly trustedPowers?: Uint8Array | undefined
}

const ceremonyOptions: OptionsOf<CeremonyOptions> = { circuits: true, onProgress: true, trustedPowers: true }

export interface BeginOptions extends CeremonyOptions {
  /** The finished powers of tau of another ceremony, prepared for phase 2 (`.ptau`). Default: new ones are made. */
  readonly powersOfTau?: Uint8Array | undefined
}

export interface ContributeOptions extends CeremonyOptions {
  /**
   * The name under which this participant's contribution is listed: 1 to 32 letters, digits, spaces, dots, hyphens or
   * underscores.
   */
  readonly name: string
  /** Mixed into the system's randomness. */
  readonly entropy?: Uint8Array | undefined
  /**
   * The hashes of this person's earlier contributions, from their own records. A file that has any other contribution
   * under their name is refused, because somebody who had the file can replace a contribution by one of their own.
   * Default: the contribution that this process has made under the name.
   */
  readonly ownHashes?: readonly Uint8Array[] | undefined
  /** Saves the file after each phase, so that nothing is lost if the next one is aborted. */
  readonly save: (file: Uint8Array) => Promise<void>
}

/** The progress of a ceremony. */
export interface CeremonyState {
  readonly people: number
  readonly powersOfTau: readonly Contribution[]
  /** The BLAKE2b-512 hash of the finished powers of tau from which the ceremony has started, if it has. */
  readonly finishedPowers?: Uint8Array
  readonly provingKeys: readonly Contribution[]
  /**
   * The participants who have contributed only to the powers of tau so far. Undefined until all have contributed to those.
   */
  readonly missing: readonly string[] | undefined
  readonly isComplete: boolean
}

/** The result of a complete ceremony, which a cluster can accept. */
export interface CeremonyResult extends CeremonyState {
  /** The hash of the file. */
  readonly sha256: Uint8Array
  readonly circuits: readonly {
    readonly id: string
    /** SHA-256 of the compiled circuit. */
    readonly r1cs: Uint8Array
    readonly verificationKey: Uint8Array
  }[]
}

/** Reads the progress of a ceremony. @throws CipherlogError `ERR_CEREMONY_FILE` */
export function ceremonyState(file: Uint8Array, circuits: readonly CeremonyCircuit[]): CeremonyState {
  return stateOf(decodeCeremony(file, circuits))
}

/** The file with which a ceremony of `people` people begins. */
export async function beginCeremony(people: number, options: BeginOptions): Promise<Uint8Array> {
  refuseUnknownOptions('beginCeremony', options, { ...ceremonyOptions, powersOfTau: true } satisfies OptionsOf<
    typeof options
  >)
  const { circuits, powersOfTau: finished, onProgress = () => {} } = options
  if (!Number.isInteger(people) || people < 2 || people > peopleMax) {
    throw new RangeError(`a ceremony has 2 to ${peopleMax} people, not ${people}`)
  }
  if (finished !== undefined) {
    readFinishedPowersOfTau(finished, powerOf(circuits))
    checkFinishedPowers(hashOfPowers(finished), options.trustedPowers)
    onProgress('Preparing the proving keys')
    const keys = await withSnarkjs(({ zKey }) => firstKeys(zKey, circuits, finished))
    const provingKeys = keysOf(circuits, keys)
    return encodeCeremony({ version: 1, people, powersOfTau: finished, provingKeys, isFinished: true })
  }
  return withSnarkjs(async ({ powersOfTau }, curve) => {
    const first = await inMemory((to) => powersOfTau.newAccumulator(curve, powerOf(circuits), to))
    return encodeCeremony({ version: 1, people, powersOfTau: first, provingKeys: [] })
  })
}

/**
 * Adds one participant's secrets to each phase in which it is their turn, and discards the secrets. The last contributor
 * to the powers of tau also prepares the proving keys, which takes a minute.
 * @returns the progress of the ceremony afterwards.
 * @throws CipherlogError `ERR_CEREMONY_FILE` if the file is damaged or hostile, or has a contribution under this name that
 *   `ownHashes` lacks; `ERR_CEREMONY_TURN` if it is another's turn.
 */
export async function contribute(file: Uint8Array, options: ContributeOptions): Promise<CeremonyState> {
  refuseUnknownOptions('contribute', options, {
    ...ceremonyOptions,
    name: true,
    entropy: true,
    ownHashes: true,
    save: true,
  } satisfies OptionsOf<typeof options>)
  const { name, circuits, save, onProgress = () => {} } = options
  if (!namePattern.test(name)) {
    throw new RangeError('a name has 1 to 32 letters, digits, spaces, dots, hyphens or underscores')
  }
  let ceremony = decodeCeremony(file, circuits)
  const { finishedPowers } = stateOf(ceremony)
  if (finishedPowers !== undefined) checkFinishedPowers(finishedPowers, options.trustedPowers)
  checkTurn(stateOf(ceremony), name)
  checkOwn(stateOf(ceremony), name, options.ownHashes ?? madeHere.get(name) ?? [])
  const own = options.entropy === undefined ? '' : toHex(sha256(options.entropy))
  const entropy = () => `${randomBytes(64).toString('hex')}${own}`
  return withSnarkjs(async (snarkjs, curve) => {
    const { powersOfTau, zKey } = snarkjs
    const keep = async (tau: Uint8Array, keys: readonly Uint8Array[]): Promise<void> => {
      const next = encodeCeremony({
        version: 1,
        people: ceremony.people,
        powersOfTau: tau,
        provingKeys: keysOf(circuits, keys),
        isFinished: finishedPowers && true,
      })
      await save(next)
      ceremony = decodeCeremony(next, circuits)
      if (options.ownHashes === undefined) remember(stateOf(ceremony), name)
    }
    await checkCeremony(snarkjs, curve, ceremony, onProgress)

    const lacksPowers = () =>
      finishedPowers === undefined && ceremony.powersOfTau.contributions.length < ceremony.people
    if (lacksPowers()) {
      onProgress('Adding your secret to the powers of tau')
      const { file: before } = ceremony.powersOfTau
      await keep(await inMemory((to) => powersOfTau.contribute(copy(before), to, name, entropy())), [])
    }
    if (lacksPowers()) return stateOf(ceremony)

    if (!ceremony.powersOfTau.isPrepared) {
      const {
        power,
        powersOfTau: { file: before },
      } = ceremony
      const step = 'Preparing the proving keys'
      const logger = preparing(power, (fraction) => onProgress(step, fraction))
      const tau = await inMemory((to) => powersOfTau.preparePhase2(copy(before), to, logger))
      await keep(tau, await firstKeys(zKey, circuits, tau))
    }
    if (!keyContributions(ceremony).some((contribution) => contribution.name === name)) {
      const { powersOfTau: tau, provingKeys } = ceremony
      const keys = await inTurn(provingKeys, ({ file: before, circuit }) => {
        onProgress(`Adding your secret to the key of ${circuit.id}`)
        return inMemory((to) => zKey.contribute(copy(before), to, name, entropy()))
      })
      await keep(tau.file, keys)
    }
    return stateOf(ceremony)
  })
}

/**
 * Checks a whole ceremony: every number follows from what the people in it have added, and from the circuits.
 * @throws CipherlogError `ERR_CEREMONY_FILE`; `ERR_CEREMONY_TURN` if somebody has not contributed yet.
 */
export async function verifyCeremony(file: Uint8Array, options: CeremonyOptions): Promise<CeremonyResult> {
  refuseUnknownOptions('verifyCeremony', options, ceremonyOptions)
  const { circuits, trustedPowers, onProgress = () => {} } = options
  const ceremony = decodeCeremony(file, circuits)
  const state = stateOf(ceremony)
  if (state.finishedPowers !== undefined) checkFinishedPowers(state.finishedPowers, trustedPowers)
  if (!state.isComplete) throw turnError(`The ceremony is not complete: ${waitingFor(state)}.`)
  return withSnarkjs(async (snarkjs, curve) => {
    await checkCeremony(snarkjs, curve, ceremony, onProgress)
    const verified = await inTurn(ceremony.provingKeys, async ({ circuit, file: key }) => ({
      id: circuit.id,
      r1cs: hashOf(circuit),
      verificationKey: verificationKeyFromSnarkjs(await snarkjs.zKey.exportVerificationKey(copy(key))),
    }))
    return { ...state, sha256: sha256(file), circuits: verified }
  })
}

/** The proving keys of a ceremony, in the order of its circuits. @throws CipherlogError `ERR_CEREMONY_FILE` */
export function provingKeysOf(file: Uint8Array, circuits: readonly CeremonyCircuit[]): Uint8Array[] {
  return decodeCeremony(file, circuits).provingKeys.map((key) => key.file)
}

/** Describes whose contribution is missing. */
export function waitingFor({ people, powersOfTau, provingKeys, finishedPowers, missing }: CeremonyState): string {
  if (missing !== undefined) return `it waits for ${missing.join(', ')}`
  const count = people - (finishedPowers === undefined ? powersOfTau : provingKeys).length
  return `it waits for ${count} more ${count === 1 ? 'person' : 'people'}`
}

function stateOf(ceremony: Ceremony): CeremonyState {
  const { people, powersOfTau: tau } = ceremony
  const provingKeys = keyContributions(ceremony)
  if (tau.isFinished) {
    const isComplete = provingKeys.length === people
    return {
      people,
      powersOfTau: [],
      finishedPowers: hashOfPowers(tau.file),
      provingKeys,
      missing: undefined,
      isComplete,
    }
  }
  const missing =
    tau.contributions.length < people
      ? undefined
      : tau.contributions.map(({ name }) => name).filter((name) => !provingKeys.some((done) => done.name === name))
  return { people, powersOfTau: tau.contributions, provingKeys, missing, isComplete: missing?.length === 0 }
}

function checkTurn(state: CeremonyState, name: string): void {
  const { powersOfTau, provingKeys, missing, isComplete } = state
  if (isComplete) throw turnError('The ceremony is complete. Check it with `cipherlog ceremony verify`.')
  const isNew = ![...powersOfTau, ...provingKeys].some((done) => done.name === name)
  if (missing === undefined ? isNew : missing.includes(name)) return
  throw turnError(
    missing !== undefined && isNew
      ? `${name} has not contributed to the powers of tau, and ${waitingFor(state)}; a name is always written the same way.`
      : `${name} has contributed, and ${waitingFor(state)}; pass the file on.`,
  )
}

/** The first contribution of each person who has begun a ceremony in this process and has not finished it. */
const madeHere = new Map<string, readonly Uint8Array[]>()

function remember({ powersOfTau, provingKeys }: CeremonyState, name: string): void {
  const own = powersOfTau.filter((done) => done.name === name).map(({ sha256 }) => sha256)
  if (provingKeys.some((done) => done.name === name)) madeHere.delete(name)
  else if (!madeHere.has(name)) madeHere.set(name, own)
}

function checkOwn({ powersOfTau, provingKeys }: CeremonyState, name: string, ownHashes: readonly Uint8Array[]): void {
  const unknown = [...powersOfTau, ...provingKeys].find(
    (done) => done.name === name && !ownHashes.some((hash) => equalBytes(hash, done.sha256)),
  )
  if (unknown === undefined) return
  throw new CipherlogError(
    'ERR_CEREMONY_FILE',
    ownHashes.length === 0
      ? `The file has a contribution by ${name}, and there is no record to check it against. Give the hash that you were shown when you contributed (--hash, or the option ownHashes).`
      : `The contribution by ${name} in this file is not the one that you made: somebody has replaced it. Begin a new ceremony.`,
    { details: { name } },
  )
}

/** The proving keys before the first contribution. */
function firstKeys(
  zKey: typeof Snarkjs.zKey,
  circuits: readonly CeremonyCircuit[],
  tau: Uint8Array,
): Promise<Uint8Array[]> {
  return inTurn(circuits, ({ r1cs }) => inMemory((to) => zKey.newZKey(copy(r1cs), copy(tau), to)))
}

function keysOf(circuits: readonly CeremonyCircuit[], keys: readonly Uint8Array[]) {
  return keys.map((provingKey, i) => ({ circuit: circuits[i]!.id, r1cs: hashOf(circuits[i]!), provingKey }))
}

async function inTurn<T, R>(items: readonly T[], work: (item: T) => Promise<R>): Promise<R[]> {
  const out: R[] = []
  for (const item of items) out.push(await work(item))
  return out
}

const turnError = (message: string) => new CipherlogError('ERR_CEREMONY_TURN', message)
