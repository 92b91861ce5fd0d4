/**
 * The tasks of readers in their keysets: prove their keys, make and check the keys of a version, and sign.
 *
 * Secrets enter the readers' keyrings before any public part of them leaves this process.
 */
import type { Cipherlog, Entry, Keyring } from '@cipherlog/client'
import { readerOf, sealShare } from '@cipherlog/client/internal'
import { equalBytes, refuseUnknownOptions, type OptionsOf, type Random } from '@cipherlog/core'
import { inspectBfvPublicKey, type BfvSuiteNumber } from '@cipherlog/crypto/evaluate/bfv'
import { cellNameKeyOf, elgamalPop, generateElgamalKey, generateReaderKey, loadBfvClient } from '@cipherlog/crypto/seal'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import { roles, suites, type KeysetMember, type KeyVersion, type Suite } from '@cipherlog/format'
import { possessionOf } from '@cipherlog/registry'

/**
 * Readers that a keyset can have, by suite. A key version with a share for each must fit one key event of 1 MiB. A BFV
 * public key has 33, 197 or 655 KB, and a share half of that.
 */
export const readersMax: Readonly<Record<Suite, number>> = { 1: 64, 2: 64, 3: 50, 4: 8, 5: 1 }

/** A reader whose keyring is available in this process, and its index among the members of a keyset. */
export interface LocalReader {
  readonly keyring: Keyring
  readonly member: number
}

/**
 * Runs a rotation on the newest registry, while no other program rotates with one of these keyrings. Otherwise both
 * would make a secret for the same epoch, and one of them would fail.
 */
export async function asOnlyRotation<T>(
  log: Pick<Cipherlog, 'view'>,
  [keyring, ...others]: readonly Keyring[],
  rotate: () => Promise<T>,
): Promise<T> {
  if (keyring === undefined) return log.view.refresh().then(rotate)
  const unlocked = others.filter((other) => other !== keyring)
  return keyring.exclusively('rotate', () => asOnlyRotation(log, unlocked, rotate))
}

/** A reader's public entry in a keyset. Readers on other machines send it to the operator. */
export async function memberOf(keyring: Keyring, cluster: Uint8Array, random: Random): Promise<KeysetMember> {
  const { signingKey, kemKey } = readerOf(keyring, cluster, random)
  const { publicKey } = await generateReaderKey({ bytes: () => kemKey.slice() })
  return {
    signingKey: publicKeyOf(signingKey),
    possession: possessionOf(signingKey, roles.reader, cluster),
    kemKey: publicKey,
  }
}

export const isAmong = (members: readonly KeysetMember[], { signingKey }: KeysetMember): boolean =>
  members.some((member) => equalBytes(member.signingKey, signingKey))

/** The readers among `keyrings` that are members, by their signing keys. */
export function localReaders(
  keyrings: readonly Keyring[],
  cluster: Uint8Array,
  members: readonly KeysetMember[],
): LocalReader[] {
  return keyrings.flatMap((keyring) =>
    keyring.of('reader', cluster).flatMap(({ signingKey }) => {
      const publicKey = publicKeyOf(signingKey)
      const member = members.findIndex((candidate) => equalBytes(candidate.signingKey, publicKey))
      return member === -1 ? [] : [{ keyring, member }]
    }),
  )
}

/** The secret signing key of a local reader. A keyring that was recovered from several kits has several readers. */
export function signingKeyOf(
  { keyring, member }: LocalReader,
  cluster: Uint8Array,
  members: readonly KeysetMember[],
): Uint8Array {
  const isOwn = ({ signingKey }: Entry<'reader'>) => equalBytes(publicKeyOf(signingKey), members[member]!.signingKey)
  return keyring.of('reader', cluster).find(isOwn)!.signingKey
}

/**
 * Makes a key version and puts its secrets into the keyrings of its readers.
 *
 * In suite 1 every reader makes its own key, so only `readers` can read under the version, unless it is `shared`. Else
 * there is one secret. It goes to `readers` directly, and to every member as a share.
 * @throws RangeError if the shares of a large BFV key would not fit an event.
 */
export async function makeKeyVersion(input: {
  readonly cluster: Uint8Array
  readonly keyset: Uint8Array
  readonly keyEpoch: number
  readonly suite: Suite
  readonly members: readonly KeysetMember[]
  readonly readers: readonly LocalReader[]
  /** Whether suite 1 uses one shared secret too, and the version lists its members. Requires rules 3. */
  readonly shared?: boolean
  /**
   * With false, a sole member gets no share, and the empty list of shares marks the keyset as destroyable. For suite 1 it applies
   * only with `shared`.
   */
  readonly recoverable?: boolean | undefined
  /** Whether names of cells can be sealed to a BFV key. Requires rules 3. */
  readonly cellNames?: boolean
  readonly random: Random
}): Promise<KeyVersion> {
  refuseUnknownOptions('makeKeyVersion', input, {
    cluster: true,
    keyset: true,
    keyEpoch: true,
    suite: true,
    members: true,
    readers: true,
    shared: true,
    recoverable: true,
    cellNames: true,
    random: true,
  } satisfies OptionsOf<typeof input>)
  const { cluster, keyset, keyEpoch, suite, members, readers, shared = false, random } = input
  const entryOf = (secret: Uint8Array) => ({ type: 'keyVersion', cluster, keyset, keyEpoch, suite, secret }) as const
  if (suite === suites.hpkeXwing && !shared) {
    const memberKeys = []
    for (const { keyring, member } of [...readers].sort((a, b) => a.member - b.member)) {
      const { secretKey, publicKey } = await generateReaderKey(random)
      keyring.add(entryOf(secretKey))
      memberKeys.push({ member, key: publicKey })
    }
    return { memberKeys }
  }
  const made = await makeSharedKey(input)
  const { secretKey } = made
  // A keyset names its first members itself.
  const publicPart = shared && keyEpoch > 1 ? { ...made.publicPart, members: [...members] } : made.publicPart
  const isOnlyCopy = members.length === 1 && input.recoverable === false
  for (const { keyring } of readers) {
    if (isOnlyCopy) keyring.add(entryOf(secretKey))
    else keyring.addShared(entryOf(secretKey))
  }
  if (isOnlyCopy) return { ...publicPart, shares: [] }
  const shares = []
  for (const [member, { kemKey }] of members.entries()) {
    shares.push({
      member,
      ...(await sealShare({ cluster, keyset, keyEpoch, version: publicPart }, kemKey, secretKey, random)),
    })
  }
  return { ...publicPart, shares }
}

async function makeSharedKey(
  input: Parameters<typeof makeKeyVersion>[0],
): Promise<{ readonly secretKey: Uint8Array; readonly publicPart: KeyVersion }> {
  const { cluster, keyset, keyEpoch, suite, random } = input
  if (suite === suites.hpkeXwing) {
    const { secretKey, publicKey } = await generateReaderKey(random)
    return { secretKey, publicPart: { publicKey } }
  }
  if (suite === suites.elgamalBjj) {
    const { secretKey, publicKey } = generateElgamalKey(random)
    const possession = elgamalPop({ secretKey, cluster, keyset, keyEpoch, random })
    return { secretKey, publicPart: { publicKey, possession } }
  }
  const bfvSuite: BfvSuiteNumber = suite
  const { secretKey, publicKey } = (await loadBfvClient(bfvSuite)).generateKey()
  inspectBfvPublicKey(bfvSuite, publicKey)
  const nameKey = input.cellNames ? { nameKey: cellNameKeyOf(secretKey).publicKey } : {}
  return { secretKey, publicPart: { publicKey, ...nameKey } }
}
