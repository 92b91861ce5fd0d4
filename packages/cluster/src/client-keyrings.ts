/**
 * The keyrings of declared clients in a cluster directory. Each is sealed under a secret of the owner's keyring, so it is as safe
 * as that one, and still opens after a change of the passphrase.
 */
import { existsSync } from 'node:fs'
import { readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { createKeyringFile, openKeyringFile, type Cipherlog, type Keyring } from '@cipherlog/client'
import { encodeSecret } from '@cipherlog/client/client-secret'
import { generatedPassphraseCost } from '@cipherlog/client/cluster-folder'
import { readProfile, tlsOf } from '@cipherlog/client/profile'
import { CipherlogError, toHex, utf8 } from '@cipherlog/core'
import { hmacSha256 } from '@cipherlog/crypto/hash'

export const keyringFileOf = (directory: string, label: string): string => join(directory, `client-${label}.keyring`)

export async function labelsIn(directory: string): Promise<string[]> {
  return (await readdir(directory)).flatMap((file) => /^client-(.+)\.keyring$/.exec(file)?.[1] ?? [])
}

export class ClientKeyrings {
  readonly #directory: string
  readonly #owner: Cipherlog

  constructor(directory: string, owner: Cipherlog) {
    this.#directory = directory
    this.#owner = owner
  }

  /** Undefined if there is none, or if its client is revoked. */
  async find(label: string): Promise<Keyring | undefined> {
    if (!existsSync(this.#fileOf(label))) return undefined
    const keyring = await openKeyringFile(this.#fileOf(label), this.#sealingOf(label))
    const { cluster, view } = this.#owner
    const identity = keyring.identity(cluster)
    return identity && view.current.registry.client(identity.client)?.revoked !== undefined ? undefined : keyring
  }

  /** The caller holds the setup lock. */
  async findOrCreate(label: string): Promise<Keyring> {
    const found = await this.find(label)
    if (found !== undefined) return found
    await this.remove(label)
    return createKeyringFile(this.#fileOf(label), { ...this.#sealingOf(label), label })
  }

  remove(label: string): Promise<void> {
    return rm(this.#fileOf(label), { force: true })
  }

  async secretOf(keyring: Keyring): Promise<string> {
    const profile = await readProfile(this.#directory)
    return encodeSecret({
      endpoints: profile.endpoints,
      trustPolicy: this.#owner.trustPolicy,
      keyring,
      tls: await tlsOf(profile),
    })
  }

  #fileOf(label: string): string {
    return keyringFileOf(this.#directory, label)
  }

  #sealingOf(label: string) {
    const [reader] = this.#owner.keyring.of('reader', this.#owner.cluster)
    if (reader === undefined)
      throw new CipherlogError(
        'ERR_KEY_MISSING',
        `This keyring is no reader, so it cannot keep the keys of ${label}. Use the folder of a reader.`,
      )
    const passphrase = toHex(hmacSha256(reader.kemKey, utf8(`cipherlog/v1/client-keyring/${label}`)))
    // A secret must hold its signing key itself, so no token may keep it.
    return { passphrase, logN: generatedPassphraseCost, token: '' }
  }
}
