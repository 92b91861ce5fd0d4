/**
 * Rules of keysets and their versions (docs/reference/protocol.md "Keysets"): members have keys of their own, epochs
 * count one by one, and keys are new. A reader of the current version endorses the next one, and enough readers check
 * it before use.
 *
 * Only the length of X-Wing and BFV keys is checked here. The members check the rest before they sign `ready`.
 */
import { DecodeError, equalBytes, toHex } from '@cipherlog/core'
import { checkElgamalPublicKey, elgamalPopBytes, verifyElgamalPop } from '@cipherlog/crypto/evaluate/elgamal'
import { suiteNames, suites, type KeyVersion, type Suite } from '@cipherlog/format'
import { membersMax } from '@cipherlog/format/key-event'
import { checkReaders } from './check-client.ts'
import { checkNotOfTrustees, checkTrusteesKey } from './check-poll.ts'
import { endorses, type KeyVersionClaim, saysReady } from '../model/claims.ts'
import { keysetOf, readersOf, versionOf, type KeysetEntry } from '../model/key-versions.ts'
import { refuse } from '../model/refusal.ts'
import { type RegistryState, sealingKeyIds, type Operation } from '../registry-state.ts'
import { cellNamesSince, readersChangeSince, requireReadersChange } from '../model/rules.ts'

/** The properties of a keyset that a version must fit. */
type KeysetShape = Pick<KeysetEntry, 'id' | 'suite' | 'members' | 'readyMin'>

/** Bytes of a public key: X-Wing, a point, or an uncompressed SEAL public key, 113 + 16kN with all k primes. */
const publicKeyBytes: Readonly<Record<Suite, number>> = { 1: 1216, 2: 64, 3: 32_881, 4: 196_721, 5: 655_473 }

export function checkCreateKeyset(state: RegistryState, operation: Operation<'createKeyset'>): void {
  const { keyset: id, members, readyMin, version } = operation
  const suite = operation.suite as Suite
  if (state.keysets.has(toHex(id))) {
    refuse('ERR_REGISTRY_ID_USED', `The keyset id ${toHex(id)} is in use; choose a new one.`)
  }
  checkReaders(state, members)
  if (version.trustees !== undefined) {
    checkTrusteesKey(state, operation, version.trustees)
    return checkKeysAreNew(state, version)
  }
  if (version.members !== undefined) {
    refuse('ERR_REGISTRY_KEY_VERSION', 'A new keyset already lists its members; leave them out of its first version.')
  }
  if (readyMin > members.length) {
    refuse(
      'ERR_REGISTRY_READY',
      `readyMin is ${readyMin}, but there are only ${members.length} members; lower readyMin.`,
    )
  }
  checkVersion(state, { id, suite, members, readyMin }, 1, version)
  if (readersOf(suite, version).length !== members.length) {
    refuse('ERR_REGISTRY_KEY_VERSION', 'The first version must reach every member; add the missing keys or shares.')
  }
}

export function checkAddKeyVersion(state: RegistryState, operation: Operation<'addKeyVersion'>): void {
  const { keyEpoch, version, endorsement } = operation
  const keyset = keysetOf(state, operation.keyset)
  checkNotOfTrustees(keyset)
  if (version.trustees !== undefined) {
    refuse('ERR_REGISTRY_KEY_VERSION', 'A key of trustees needs a keyset of its own; create one.')
  }
  const next = keyset.versions.size + 1
  if (keyEpoch !== next) {
    refuse(
      'ERR_REGISTRY_EPOCH',
      `The next epoch of the keyset is ${next}, not ${keyEpoch}; give the version that epoch.`,
    )
  }
  if (version.members === undefined) checkVersion(state, keyset, keyEpoch, version)
  else checkNewMembers(state, { ...keyset, members: version.members }, keyEpoch, version)
  checkEndorsement(keyset, { cluster: state.cluster, keyset: keyset.id, keyEpoch, version }, endorsement)
}

/** Checks a further reader of the current version. */
export function checkAddReader(state: RegistryState, operation: Operation<'addReader'>): void {
  const { reader, endorsement } = operation
  requireReadersChange(state)
  const keyset = keysetOf(state, operation.keyset)
  checkNotOfTrustees(keyset)
  const { keyEpoch, members } = keyset.current
  checkReaders(state, [reader])
  if ([...keyset.readers.values()].some(({ signingKey }) => equalBytes(signingKey, reader.signingKey))) {
    refuse('ERR_REGISTRY_KEY_USED', `The reader has version ${keyEpoch} already; nothing needs to be done.`)
  }
  const isListed = members.some(({ signingKey }) => equalBytes(signingKey, reader.signingKey))
  if (members.length === membersMax && !isListed) {
    refuse('ERR_REGISTRY_KEY_VERSION', `The version has ${membersMax} members; rotate the key without those who left.`)
  }
  const claim = { cluster: state.cluster, keyset: keyset.id, keyEpoch, version: { members: [reader] } }
  checkEndorsement(keyset, claim, endorsement)
}

function checkEndorsement(
  keyset: KeysetEntry,
  claim: KeyVersionClaim,
  [member, signature]: Operation<'addReader'>['endorsement'],
): void {
  const endorser = keyset.readers.get(member)
  if (endorser === undefined || !endorses(endorser.signingKey, claim, signature)) {
    refuse(
      'ERR_REGISTRY_ENDORSEMENT',
      `No reader of version ${keyset.current.keyEpoch} has endorsed the change; have one check and sign it.`,
    )
  }
}

export function checkActivate(state: RegistryState, operation: Operation<'activateKeyVersion'>): void {
  const { keyEpoch, ready } = operation
  const keyset = keysetOf(state, operation.keyset)
  const { version, members, ...entry } = versionOf(keyset, keyEpoch)
  if (entry.compromised !== undefined || entry.activatedBy !== undefined) {
    refuse('ERR_REGISTRY_KEY_STATE', `Version ${keyEpoch} is not pending; only a pending version is activated, once.`)
  }
  const { current } = keyset
  if (current.activatedBy !== undefined && current.keyEpoch > keyEpoch) {
    refuse('ERR_REGISTRY_KEY_STATE', `Version ${current.keyEpoch} came after ${keyEpoch}; add a newer version instead.`)
  }
  if (current.keyEpoch !== keyEpoch && current.joined !== undefined && current.joined.lastBy > entry.addedBy) {
    refuse(
      'ERR_REGISTRY_KEY_STATE',
      `Version ${keyEpoch} lacks a reader that was added after it; add a newer version instead.`,
    )
  }
  const claim: KeyVersionClaim = { cluster: state.cluster, keyset: keyset.id, keyEpoch, version }
  const readers = version.trustees === undefined ? readersOf(keyset.suite, version) : [...members.keys()]
  const signed = new Set<number>()
  for (const [member, signature] of ready) {
    if (signed.has(member) || !readers.includes(member) || !saysReady(members[member]!.signingKey, claim, signature)) {
      refuse('ERR_REGISTRY_READY', `The ready signature of member ${member} is repeated, foreign or bad; leave it out.`)
    }
    signed.add(member)
  }
  if (signed.size < keyset.readyMin) {
    refuse(
      'ERR_REGISTRY_READY',
      `${signed.size} members are ready, ${keyset.readyMin} must be; collect more signatures.`,
    )
  }
}

export function checkCompromise(state: RegistryState, operation: Operation<'compromiseKeyVersion'>): void {
  const { compromised } = versionOf(keysetOf(state, operation.keyset), operation.keyEpoch)
  if (compromised !== undefined) {
    refuse('ERR_REGISTRY_KEY_STATE', `Version ${operation.keyEpoch} is compromised already; nothing needs to be done.`)
  }
}

/** Checks a version that has its own list of members. */
function checkNewMembers(state: RegistryState, keyset: KeysetShape, keyEpoch: number, version: KeyVersion): void {
  requireReadersChange(state)
  checkReaders(state, keyset.members)
  checkVersion(state, keyset, keyEpoch, version)
  if (readersOf(keyset.suite, version).length !== keyset.members.length) {
    refuse('ERR_REGISTRY_KEY_VERSION', 'The version must reach every member that it names; add the missing shares.')
  }
}

/** Checks the content of a version: exactly the fields that its suite needs, for existing members, with new keys. */
function checkVersion(state: RegistryState, keyset: KeysetShape, keyEpoch: number, version: KeyVersion): void {
  const hasMemberKeys = version.publicKey === undefined || state.rulesVersion < readersChangeSince
  if (keyset.suite === suites.hpkeXwing && hasMemberKeys) checkMemberKeys(keyset, version)
  else checkSharedKey(state, keyset, keyEpoch, version)
  checkKeysAreNew(state, version)
  const readers = readersOf(keyset.suite, version)
  if (readers.length < keyset.readyMin) {
    refuse(
      'ERR_REGISTRY_KEY_VERSION',
      `The version reaches ${readers.length} members, ${keyset.readyMin} must become ready; include more members.`,
    )
  }
}

function checkKeysAreNew(state: RegistryState, version: KeyVersion): void {
  const keys = sealingKeyIds(version)
  if (new Set(keys).size !== keys.length || keys.some((key) => state.sealingKeys.has(key))) {
    refuse('ERR_REGISTRY_KEY_USED', 'A key of this version is or was in use; make fresh keys for every version.')
  }
}

function checkMemberKeys({ members }: KeysetShape, { memberKeys, ...others }: KeyVersion): void {
  const { publicKey, possession, shares, nameKey } = others
  if (memberKeys === undefined || [publicKey, possession, shares, nameKey].some((field) => field !== undefined)) {
    refuse('ERR_REGISTRY_KEY_VERSION', 'A version for hpke-xwing is a list of member keys and nothing else.')
  }
  checkMembers(memberKeys, members.length)
}

function checkSharedKey(
  state: RegistryState,
  { id, members, suite }: KeysetShape,
  keyEpoch: number,
  { memberKeys, publicKey, possession, shares = [], nameKey }: KeyVersion,
): void {
  if (nameKey !== undefined) checkNameKey(state, suite, nameKey)
  if (memberKeys !== undefined || publicKey?.length !== publicKeyBytes[suite]) {
    refuse(
      'ERR_REGISTRY_KEY_VERSION',
      `A version for ${suiteNames[suite]} is one public key of ${publicKeyBytes[suite]} bytes, uncompressed, and shares.`,
    )
  }
  if (suite === suites.elgamalBjj) {
    const statement = { cluster: state.cluster, keyset: id, keyEpoch, publicKey }
    if (possession?.length !== elgamalPopBytes || !verifyElgamalPop(statement, possession)) {
      refuse(
        'ERR_REGISTRY_POSSESSION',
        'The ElGamal key is not valid or comes without proof of possession for this keyset and epoch; make a new proof.',
      )
    }
  } else if (possession !== undefined) {
    refuse('ERR_REGISTRY_KEY_VERSION', 'Only an ElGamal key takes a proof of possession; leave it out.')
  }
  if (shares.length === 0 && members.length > 1) {
    refuse(
      'ERR_REGISTRY_KEY_VERSION',
      'No reader has a share of the secret of this version; seal a share to each reader.',
    )
  }
  checkMembers(shares, members.length)
}

/** Writers compute with the key, so it must be valid. Only its readers can tell whether it is theirs. */
function checkNameKey({ rulesVersion }: RegistryState, suite: Suite, nameKey: Uint8Array): void {
  if (rulesVersion < cellNamesSince || suite === suites.hpkeXwing || suite === suites.elgamalBjj) {
    refuse('ERR_REGISTRY_KEY_VERSION', 'Only a BFV key takes a key for names, from rules 3 on; leave it out.')
  }
  try {
    checkElgamalPublicKey(nameKey)
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error
    refuse('ERR_REGISTRY_KEY_VERSION', `The key for names is not valid: ${error.message}`)
  }
}

/** Checks that the members named in a version exist and are named once. */
function checkMembers(named: readonly { readonly member: number }[], members: number): void {
  const indexes = named.map(({ member }) => member)
  if (indexes.some((index) => index >= members) || new Set(indexes).size !== indexes.length) {
    refuse('ERR_REGISTRY_KEY_VERSION', `The version names a member twice or one beyond ${members - 1}; name each once.`)
  }
}
