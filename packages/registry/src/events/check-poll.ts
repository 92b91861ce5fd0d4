/**
 * Rules of polls, and of the keysets of their trustees (docs/reference/protocol.md "Polls").
 *
 * Invariant: a keyset of trustees has one version, no reader, and serves nothing but polls. Everything else would need the
 * whole secret.
 */
import { BoundedCache, concatBytes, DecodeError, equalBytes, majorityOf, toHex } from '@cipherlog/core'
import {
  checkElgamalPublicKey,
  sumOfPoints,
  verifyElgamalPop,
  type ElgamalPopStatement,
} from '@cipherlog/crypto/evaluate/elgamal'
import { readPolicies, suites, type KeysetMember, type NamespaceDefinition } from '@cipherlog/format'
import { trusteesMax, type TrusteesKey } from '@cipherlog/format/trustees'
import type { KeysetEntry } from '../model/key-versions.ts'
import { refuse } from '../model/refusal.ts'
import { pollsSince, requireRules } from '../model/rules.ts'
import type { Operation, RegistryState } from '../registry-state.ts'

/** Commitments that are known to be in the subgroup. Each registry proof folds the registry from its first event. */
const checkedPoints = new BoundedCache<string, true>(1024)

/** The statement of a dealer's proof of possession, without the key. It names the dealer, so nobody can copy the proof. */
export function dealerStatement(
  cluster: Uint8Array,
  keyset: Uint8Array,
  { signingKey }: KeysetMember,
): Omit<ElgamalPopStatement, 'publicKey'> {
  return { cluster, keyset: concatBytes(keyset, signingKey), keyEpoch: 1 }
}

/**
 * A sentence that says why these numbers cannot make a key. Any two sets of `threshold` trustees must share a trustee,
 * who refuses to open a poll for a second time.
 */
export function problemOfThreshold(threshold: number, trustees: number): string | undefined {
  if (trustees < 2 || trustees > trusteesMax) return `A key has 2 to ${trusteesMax} trustees, not ${trustees}.`
  const least = majorityOf(trustees)
  if (Number.isInteger(threshold) && threshold >= least && threshold <= trustees) return undefined
  return `The threshold must be more than half of the ${trustees} trustees; choose it from ${least} to ${trustees}.`
}

/** Checks the only version of a keyset of trustees. */
export function checkTrusteesKey(
  state: RegistryState,
  { keyset, suite, members, readyMin, version }: Operation<'createKeyset'>,
  { commitments, dealers }: TrusteesKey,
): void {
  requireRules(state, pollsSince, 'know no trustees')
  const { publicKey, trustees: _, ...others } = version
  const hasOthers = Object.values(others).some((field) => field !== undefined)
  if (suite !== suites.elgamalBjj || publicKey === undefined || hasOthers || dealers.length !== members.length) {
    refuse(
      'ERR_REGISTRY_KEY_VERSION',
      'A key of trustees must be an elgamal-bjj key with exactly one dealer for each member, and no other parts.',
    )
  }
  const problem = problemOfThreshold(commitments.length + 1, members.length)
  if (problem !== undefined) refuse('ERR_REGISTRY_KEY_VERSION', problem)
  if (readyMin !== members.length) {
    refuse('ERR_REGISTRY_READY', `Every trustee must check its share; set readyMin to ${members.length}.`)
  }
  for (const [index, { commitment, possession }] of dealers.entries()) {
    const statement = { ...dealerStatement(state.cluster, keyset, members[index]!), publicKey: commitment }
    if (!verifyElgamalPop(statement, possession)) {
      refuse('ERR_REGISTRY_POSSESSION', `Trustee ${index} has not proven possession of its part; make a new key.`)
    }
  }
  if (!equalBytes(sumOfPoints(dealers.map(({ commitment }) => commitment)), publicKey)) {
    refuse('ERR_REGISTRY_KEY_VERSION', "The public key is not the sum of the trustees' parts; make a new key.")
  }
  for (const point of [publicKey, ...commitments]) checkCommitment(point)
}

function checkCommitment(point: Uint8Array): void {
  if (checkedPoints.get(toHex(point)) === true) return
  try {
    checkElgamalPublicKey(point)
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error
    refuse('ERR_REGISTRY_KEY_VERSION', `A commitment of the trustees is not valid: ${error.message}`)
  }
  checkedPoints.set(toHex(point), true)
}

/** @throws {@link RefusedError} `ERR_REGISTRY_KEY_STATE` for a keyset of trustees. */
export function checkNotOfTrustees({ current }: KeysetEntry): void {
  if (current.version.trustees === undefined) return
  refuse(
    'ERR_REGISTRY_KEY_STATE',
    'A key of trustees has no readers and is never rotated; make a new one for later polls: `cipherlog trustees begin`.',
  )
}

/** Checks a namespace that has a poll, or a keyset of trustees. */
export function checkPoll(state: RegistryState, definition: NamespaceDefinition, keyset: KeysetEntry): void {
  requireRules(state, pollsSince, 'know no polls', 'ERR_REGISTRY_NAMESPACE')
  const { name: _name, keyset: _keyset, suite: _suite, machine, readPolicy, poll, ...others } = definition
  if (poll === undefined || machine !== 'poll' || keyset.current.version.trustees === undefined) {
    refuse(
      'ERR_REGISTRY_NAMESPACE',
      'A poll needs the machine poll, its options and a key of trustees, and only polls can use such a key; see `cipherlog polls create`.',
    )
  }
  if (readPolicy !== readPolicies.public) {
    refuse(
      'ERR_REGISTRY_NAMESPACE',
      'A poll is public, so that anyone can verify its result; leave out the read policy.',
    )
  }
  // The definition of a key event also has the type of its operation.
  const [other] = Object.entries(others).find(([field, value]) => field !== 'type' && value !== undefined) ?? []
  if (other !== undefined) refuse('ERR_REGISTRY_NAMESPACE', `A poll takes no \`${other}\`; leave it out.`)
  const { options, least, most, opensAt, closesAt } = poll
  if (options.includes('') || new Set(options).size !== options.length) {
    refuse('ERR_REGISTRY_NAMESPACE', 'An option is empty or is listed twice; give each a name of its own.')
  }
  if (least > most || most > options.length) {
    refuse('ERR_REGISTRY_NAMESPACE', `No ballot can choose from ${least} to ${most} of ${options.length} options.`)
  }
  if (closesAt <= opensAt)
    refuse('ERR_REGISTRY_NAMESPACE', 'The poll would close before it opens; choose a later close.')
}
