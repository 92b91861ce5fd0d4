/**
 * Moves sums of vectors to another key (docs/reference/protocol.md "Rekey"). Nothing proves that they stay the same. So one reader makes
 * a key-switching key, and another one opens each sum under both keys before the log gets it.
 */
import { CipherlogError, decode, encode, equalBytes, PolicyError, toHex, type Random } from '@cipherlog/core'
import { loadBfvEvaluator, type BfvSuiteNumber } from '@cipherlog/crypto/evaluate/bfv'
import { labels, sha256 } from '@cipherlog/crypto/hash'
import { loadBfvClient } from '@cipherlog/crypto/seal'
import { publicKeyOf, signLabelled } from '@cipherlog/crypto/signature'
import type { SealedCellName } from '@cipherlog/format'
import {
  attestations,
  keySwitchClaim,
  keySwitches,
  movedVectors,
  movedVectorsClaim,
  type KeySwitches,
} from '@cipherlog/format/rekey'
import type { Registry } from '@cipherlog/registry'
import { secretOfVersion } from '../keys/key-shares.ts'
import type { Keyring } from '../keys/keyring.ts'
import { startHead, withBodies } from '../keys/seal-command.ts'
import type { SealContext } from '../write/seal-context.ts'
import type { SealedCommand } from '../write/session.ts'

/** Largest file of key-switching keys. */
const fileBytesMax = 64 * 2_700_000
/** Bits of noise that a key-switching key may cost. An honest one costs 3. */
const budgetLossMax = 6
/** Bits of noise budget below which an honest key switch can change what a sum opens to. Only crafted sums have fewer. */
const budgetMin = 2
/** Sums that are opened in one go, 2 MB. */
const openedTogether = 16

type Switch = KeySwitches['switches'][number]

interface Secrets {
  readonly from: Uint8Array
  readonly to: Uint8Array
}

/** A slice under an older key, with the name that its cell will have. */
export interface VectorSlice {
  /** Stored key of the cell. */
  readonly key: Uint8Array
  readonly sum: Uint8Array
  readonly name: SealedCellName | undefined
}

/** The index of this keyring's reader in the current version, and its signing key. */
function readerIn(registry: Registry, keyring: Keyring, keyset: Uint8Array): [index: number, signingKey: Uint8Array] {
  for (const [index, reader] of registry.keyset(keyset)?.readers ?? []) {
    const own = keyring
      .of('reader', registry.cluster)
      .find(({ signingKey }) => equalBytes(publicKeyOf(signingKey), reader.signingKey))
    if (own !== undefined) return [index, own.signingKey]
  }
  throw new PolicyError(
    'ERR_POLICY_KEYSET',
    `This keyring is not a reader of the keyset ${toHex(keyset)}; have one of its readers do it.`,
  )
}

/**
 * Key-switching keys from older versions to the active one, for another reader.
 * @param epochs - the older versions.
 */
export async function makeKeySwitches(
  keyring: Keyring,
  registry: Registry,
  keyset: Uint8Array,
  epochs: readonly number[],
): Promise<Uint8Array> {
  const { suite, current } = registry.keyset(keyset)!
  const { cluster } = registry
  const { keyEpoch } = current
  const [index, signingKey] = readerIn(registry, keyring, keyset)
  const client = await loadBfvClient(suite as BfvSuiteNumber)
  const to = await secretOfVersion(keyring, registry, keyset, keyEpoch)
  const switches: Switch[] = []
  for (const epoch of epochs) {
    const keySwitch = client.makeKeySwitch({ from: await secretOfVersion(keyring, registry, keyset, epoch), to })
    const claim = encode(keySwitchClaim, [cluster, keyset, epoch, keyEpoch, sha256(keySwitch)])
    switches.push({ from: epoch, keySwitch, maker: [index, signLabelled(signingKey, labels.statement, claim)] })
  }
  return encode(keySwitches, { version: 1, cluster, keyset, keyEpoch, switches })
}

/**
 * Reads the file of another reader.
 * @throws DecodeError; PolicyError `ERR_POLICY_REKEY` if it is for another cluster, keyset or key version, or one's own.
 */
export function openKeySwitches(
  bytes: Uint8Array,
  keyring: Keyring,
  registry: Registry,
  keyset: Uint8Array,
): KeySwitches {
  const file = decode(keySwitches, bytes, fileBytesMax)
  const refuse = (why: string): never => {
    throw new PolicyError('ERR_POLICY_REKEY', `${why}; have another reader create a new file.`)
  }
  if (!equalBytes(file.cluster, registry.cluster)) refuse('The key-switching keys are for another cluster')
  if (!equalBytes(file.keyset, keyset)) refuse('The key-switching keys are for another keyset')
  const { keyEpoch } = registry.keyset(keyset)!.current
  if (file.keyEpoch !== keyEpoch)
    refuse(`The key-switching keys lead to version ${file.keyEpoch}, but the active one is ${keyEpoch}`)
  const [index] = readerIn(registry, keyring, keyset)
  if (file.switches.some(({ maker }) => maker[0] === index))
    refuse('This reader has made the key-switching keys itself')
  return file
}

/**
 * The command that moves sums of vectors. Each was opened under both keys here.
 * @throws CipherlogError `ERR_REKEY_DIFFERS` if a sum would change.
 */
export async function sealMovedVectors(
  { keyring, random }: { readonly keyring: Keyring; readonly random: Random },
  slices: readonly VectorSlice[],
  { from, keySwitch, maker }: Switch,
  { proven: { registry }, namespace, active: { keyEpoch } }: SealContext,
): Promise<SealedCommand> {
  const { cluster } = registry
  const { keyset } = namespace
  const secrets: Secrets = {
    from: await secretOfVersion(keyring, registry, keyset, from),
    to: await secretOfVersion(keyring, registry, keyset, keyEpoch),
  }
  const sums = slices.map(({ sum }) => sum)
  const publicKey = registry.keyset(keyset)!.versions.get(from)!.version.publicKey!
  await compare(namespace.suite as BfvSuiteNumber, keySwitch, sums, { ...secrets, publicKey })
  const named = slices.map(({ key, sum, name }) => ({ key, sum: sha256(sum), ...(name === undefined ? {} : { name }) }))
  const ciphertext = encode(movedVectors, { from, keySwitch, sums: named })
  const [index, signingKey] = readerIn(registry, keyring, keyset)
  const claim = encode(movedVectorsClaim, [cluster, namespace.name, keyset, keyEpoch, sha256(ciphertext)])
  const proof = encode(attestations, [maker, [index, signLabelled(signingKey, labels.statement, claim)]])
  const head = startHead({ namespace, op: 'rekey', keyEpoch, random, key: slices[0]!.key })
  return withBodies(head, { ciphertext, proof })
}

/**
 * Opens each sum under both keys. With an honest key switch it succeeds for every sum, whatever a writer has crafted.
 *
 * A sum without noise budget is moved unchecked, and not left behind. Everybody sees which sums move, so a writer could
 * otherwise learn one bit of the secret key from each crafted sum.
 * @param keys.publicKey - the public key of the older version.
 */
async function compare(
  suite: BfvSuiteNumber,
  keySwitch: Uint8Array,
  sums: readonly Uint8Array[],
  { from, to, publicKey }: Secrets & { readonly publicKey: Uint8Array },
): Promise<void> {
  const [client, evaluator] = [await loadBfvClient(suite), await loadBfvEvaluator(suite)]
  // A crafted sum can have less noise than any honest one, and would lose more bits to the same key switch.
  const [fresh] = client.openEach({ secretKey: from, ciphertexts: [client.encrypt({ publicKey, values: [] })] })
  for (let at = 0; at < sums.length; at += openedTogether) {
    const some = sums.slice(at, at + openedTogether)
    const before = client.openEach({ secretKey: from, ciphertexts: some })
    const after = client.openEach({ secretKey: to, ciphertexts: evaluator.switchKey(keySwitch, some) })
    const isSame = before.every(({ slots, noiseBudget }, i) => {
      if (noiseBudget < budgetMin) return true
      const moved = after[i]!
      const expected = Math.min(noiseBudget, fresh!.noiseBudget) - budgetLossMax
      return slots.every((slot, k) => slot === moved.slots[k]) && moved.noiseBudget >= expected
    })
    if (isSame) continue
    throw new CipherlogError(
      'ERR_REKEY_DIFFERS',
      'A sum would not be the same under the new key. Nothing of it was sent. Ask the reader who made the key-switching keys, and keep the file.',
    )
  }
}
