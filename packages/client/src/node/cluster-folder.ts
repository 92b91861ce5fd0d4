/**
 * Reads the folder that `cipherlog init` makes: addresses of the cluster, trust policy, and the client's identity. Node
 * only.
 */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { CipherlogError, DecodeError, plainBytes, toHex } from '@cipherlog/core'
import type { TrustPolicy } from '@cipherlog/format'
import { decodeTrustPolicy } from '@cipherlog/registry'
import { positionsSuffix, type ClientMemory } from '../trust/trusted-state.ts'
import type { Identity } from '../keys/identity.ts'
import type { Keyring } from '../keys/keyring.ts'
import { holdsCluster } from './choose-cluster.ts'
import { fileMemory } from './file-memory.ts'
import { generatedPassphraseOf } from './generated-passphrase.ts'
import type { TlsTrust } from './http2-session.ts'
import { openKeyringFile } from './keyring-file.ts'
import { decodeSecretText } from './passphrase.ts'
import { readProfile, tlsOf, type Profile } from './profile.ts'

export { chooseCluster } from './choose-cluster.ts'
export { clusterAt } from './cluster-at.ts'
export { generatedPassphraseCost, generatedPassphraseFile, generatedPassphraseOf } from './generated-passphrase.ts'
export { decodeSecretText, openWithSecretText, passphraseIn } from './passphrase.ts'

/**
 * The file with the trusted state of applications, several of which may run at a time. The command line has a file of
 * its own, which only one process at a time may write.
 */
export const applicationMemory = 'application.memory'

/** Everything that a client needs to connect under a profile. */
export interface Credentials {
  readonly endpoints: readonly string[]
  readonly trustPolicy: TrustPolicy
  readonly keyring: Keyring
  readonly identity: Identity
  readonly tls: TlsTrust
}

/**
 * Opens the files that a profile names.
 * @throws CipherlogError `ERR_FILE`, `ERR_PASSPHRASE`, `ERR_KEYRING_FILE`, `ERR_KEY_MISSING` if the keyring lacks the
 *   client's key; PolicyError `ERR_POLICY_WITNESSES`
 */
export async function openProfile(profile: Profile, passphrase: string): Promise<Credentials> {
  const trustPolicy = await readTrustPolicy(profile.trustPolicyFile)
  const keyring = await openKeyringFile(profile.keyringFile, { passphrase, token: profile.token })
  const identity = keyring.identity(trustPolicy.cluster, profile.client)
  if (identity === undefined) {
    const message = `${profile.keyringFile} does not hold the key of client ${toHex(profile.client)}, which the profile names.`
    throw new CipherlogError('ERR_KEY_MISSING', message)
  }
  return { endpoints: profile.endpoints, trustPolicy, keyring, identity, tls: await tlsOf(profile) }
}

/**
 * Everything that an application needs from a folder.
 * @param given - the passphrase; default: the first line of `passphraseFile`, the folder's generated one, or `CIPHERLOG_PASSPHRASE`
 * @throws CipherlogError `ERR_DIRECTORY`, `ERR_PASSPHRASE` if there is none; as {@link openProfile}
 */
export async function openFolder(
  folder: string,
  given?: string,
  passphraseFile?: string,
): Promise<Credentials & { readonly memory: ClientMemory }> {
  const profile = await readProfile(folder)
  const generated =
    (given ?? passphraseFile) === undefined ? await generatedPassphraseOf(profile.keyringFile) : undefined
  const passphrase = generated ?? (await givenPassphrase(given, passphraseFile))
  if (passphrase === undefined || passphrase === '') {
    const message = `${profile.keyringFile} needs a passphrase: set CIPHERLOG_PASSPHRASE, or give the option passphrase.`
    throw new CipherlogError('ERR_PASSPHRASE', message)
  }
  return { ...(await openProfile(profile, passphrase)), memory: memoryOf(profile) }
}

/** The text that a program has got for its passphrase. */
export async function givenPassphrase(given?: string, file?: string): Promise<string | undefined> {
  return given ?? (file === undefined ? process.env['CIPHERLOG_PASSPHRASE'] : await readSecretText(file))
}

async function readSecretText(path: string): Promise<string> {
  const bytes = await readFile(path).catch((cause: unknown) => {
    throw new CipherlogError('ERR_FILE', `The passphrase file ${path} cannot be read; check the path.`, { cause })
  })
  return decodeSecretText(bytes)
}

/** The memory of applications, which starts from the state that the command line has verified. */
function memoryOf({ directory, memoryFile }: Profile): ClientMemory {
  const path = join(directory, applicationMemory)
  const own = fileMemory(path)
  /** The positions from the command line that are not in the own file yet, by name. */
  const inherited = new Map<string, Uint8Array>()
  return {
    async load(name) {
      const origin = name.endsWith(positionsSuffix) ? name.slice(0, -positionsSuffix.length) : name
      if ((await own.load(origin)) !== undefined) return own.load(name)
      const bytes = await fileMemory(memoryFile).load(name)
      if (bytes !== undefined && name !== origin) inherited.set(name, bytes)
      return bytes ?? own.load(name)
    },
    async save(name, bytes) {
      // After the folder was deleted, a save would fail. After it was emptied, a save would keep a new cluster out of it.
      if (!holdsCluster(directory)) return
      const positions = inherited.get(name + positionsSuffix)
      if (positions !== undefined) await own.save(name + positionsSuffix, positions)
      await own.save(name, bytes)
      for (const saved of [name, name + positionsSuffix]) inherited.delete(saved)
    },
  }
}

/** @throws CipherlogError `ERR_FILE`; PolicyError `ERR_POLICY_WITNESSES` */
export async function readTrustPolicy(path: string): Promise<TrustPolicy> {
  let bytes: Uint8Array
  try {
    bytes = plainBytes(await readFile(path))
  } catch (cause) {
    throw new CipherlogError('ERR_FILE', `The trust policy ${path} cannot be read; check the path.`, { cause })
  }
  try {
    return decodeTrustPolicy(bytes)
  } catch (cause) {
    if (!(cause instanceof DecodeError)) throw cause
    throw new CipherlogError('ERR_FILE', `${path} is not a trust policy: ${cause.message}`, { cause })
  }
}
