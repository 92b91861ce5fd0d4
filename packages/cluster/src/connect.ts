/** Connects the SDK to the cluster of a directory. */
import {
  Cipherlog,
  CipherlogError,
  fileMemory,
  inMemory,
  Keyring,
  type ClientMemory,
  type ConnectOptions,
  type TlsTrust,
} from '@cipherlog/client'
import { openProfile } from '@cipherlog/client/cluster-folder'
import { nodeDial } from '@cipherlog/client/dial'
import { tlsOf, type Profile } from '@cipherlog/client/profile'
import { readTrustPolicy } from '@cipherlog/common/files'
import { refuseUnknownOptions, type OptionsOf } from '@cipherlog/core'
import { tunnelOf } from './helm/tunnel.ts'

export interface ConnectAsOptions {
  /** Default: those of the profile. */
  readonly endpoints?: readonly string[]
  /** Default: the profile's file. */
  readonly memory?: ClientMemory
  /** Writes neither keyring nor memory, and refuses calls that must save a key. Otherwise only one process at a time may use a profile. */
  readonly readOnly?: boolean
  /** As in the SDK. */
  readonly registryMaxAgeMs?: number | undefined
  /** As in the SDK. */
  readonly proofThreads?: number | undefined
  /** As in the SDK. */
  readonly onKeyMissing?: ConnectOptions['onKeyMissing']
  /** As in the SDK. */
  readonly bundleStore?: ConnectOptions['bundleStore']
}

/**
 * Connects as the client of the profile, with its keyring.
 * @throws CipherlogError `ERR_PASSPHRASE`, `ERR_KEYRING_FILE`, `ERR_KEY_MISSING` if the keyring lacks the client's
 * key; as `Cipherlog.connect`.
 */
export async function connectAs(
  profile: Profile,
  passphrase: string,
  options: ConnectAsOptions = {},
): Promise<Cipherlog> {
  refuseUnknownOptions('connectAs', options, {
    endpoints: true,
    memory: true,
    readOnly: true,
    registryMaxAgeMs: true,
    proofThreads: true,
    onKeyMissing: true,
    bundleStore: true,
  } satisfies OptionsOf<typeof options>)
  const { endpoints = profile.endpoints, readOnly = false, registryMaxAgeMs, proofThreads, onKeyMissing } = options
  const { keyring: opened, identity, trustPolicy, tls } = await openProfile(profile, passphrase)
  const keyring = readOnly ? neverSaved(opened) : opened
  // One command at a time writes it, so one temporary name is enough, and a killed command leaves nothing that stays.
  const kept = options.memory ?? fileMemory(profile.memoryFile, `${profile.memoryFile}.new`)
  const memory = readOnly ? { load: (origin: string) => kept.load(origin), save: () => Promise.resolve() } : kept
  const route = await routeOf(profile, tls, trustPolicy)
  return Cipherlog.connect({
    endpoints,
    trustPolicy,
    identity,
    keyring,
    memory,
    registryMaxAgeMs,
    proofThreads,
    onKeyMissing,
    bundleStore: options.bundleStore,
    ...route,
  })
}

/** Options of the SDK: the largest age of a checkpoint, and the time to look for one. */
export type GuestOptions = Pick<ConnectOptions, 'registryMaxAgeMs' | 'readMsMax'> & {
  /** Does not require the outside witnesses of the trust policy. */
  readonly withoutWitnesses?: boolean
}

/** Connects to read public data. It needs no key and keeps no memory. Throws as `Cipherlog.connect`. */
export async function connectAsGuest(profile: Profile, options: GuestOptions = {}): Promise<Cipherlog> {
  refuseUnknownOptions('connectAsGuest', options, {
    registryMaxAgeMs: true,
    readMsMax: true,
    withoutWitnesses: true,
  } satisfies OptionsOf<typeof options>)
  const { withoutWitnesses = false, ...others } = options
  const read = await readTrustPolicy(profile.trustPolicyFile)
  const trustPolicy = withoutWitnesses ? { ...read, witnessesRequired: 0 } : read
  return Cipherlog.connect({
    ...others,
    endpoints: profile.endpoints,
    trustPolicy,
    memory: inMemory(),
    ...(await routeOf(profile, await tlsOf(profile), trustPolicy)),
  })
}

/** Undefined if the nodes are reached directly. */
export async function dialOf(profile: Profile): Promise<ConnectOptions['dial']> {
  return (await routeOf(profile, await tlsOf(profile), await readTrustPolicy(profile.trustPolicyFile))).dial
}

/** The nodes of a Helm release are reached through kubectl, and all others directly. */
async function routeOf(
  { directory }: Profile,
  tls: TlsTrust,
  { witnessesRequired }: ConnectOptions['trustPolicy'],
): Promise<Pick<ConnectOptions, 'tls' | 'dial'>> {
  const tunnel = await tunnelOf(directory)
  return tunnel === undefined ? { tls } : { dial: nodeDial(tls, { witnessed: witnessesRequired > 0 }, tunnel) }
}

/** A copy that still learns what other processes add to the file, so that a long `watch` keeps reading after a rotation. */
function neverSaved(keyring: Keyring): Keyring {
  const load = async (): Promise<Uint8Array | undefined> => {
    const before = keyring.entries
    await keyring.reload()
    const after = keyring.entries
    return after.length === before.length && after.every((entry, i) => entry === before[i])
      ? undefined
      : keyring.toBytes()
  }
  // A key that only this process knows would be lost when it ends.
  const message = 'A read-only connection cannot store new keys; connect without readOnly for this call.'
  const save = () => Promise.reject(new CipherlogError('ERR_KEYRING_FILE', message))
  return new Keyring(keyring.entries, { load, save })
}
