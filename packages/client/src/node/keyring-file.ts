/** Keyrings in files, sealed under a passphrase (scrypt, AES-256-GCM) and replaced as a whole. Node only. */
import { existsSync } from 'node:fs'
import { readFile, rm, stat } from 'node:fs/promises'
import { resolve } from 'node:path'
import { threadId } from 'node:worker_threads'
import {
  CipherlogError,
  hasLostBytes,
  refuseUnknownOptions,
  SerialQueue,
  systemRandom,
  type OptionsOf,
  type Random,
} from '@cipherlog/core'
import { exists, followLinks, replaceFile } from '@cipherlog/core/files'
import { withLock } from '@cipherlog/core/lock'
import { passphraseCostDefault, passphraseCostOf, sealWithPassphrase } from '@cipherlog/crypto/seal'
import type { Token } from '@cipherlog/crypto/signature/token'
import { Keyring, type LoadKeyring, type SaveKeyring } from '../keys/keyring.ts'
import { generatedPassphraseFiles } from './generated-passphrase.ts'
import { openWithSecretText } from './passphrase.ts'

/** The largest keyring, and the bytes that sealing adds. */
const fileBytesMax = 64 * 1024 * 1024

export interface KeyringFileOptions {
  readonly passphrase: string
  readonly random?: Random
  /**
   * scrypt's N as a power of two, 14 to 20. By default a file keeps its own, and a new file gets 17: 0.3 s of one core for
   * every save.
   */
  readonly logN?: number | undefined
  /**
   * The PKCS #11 URI of a hardware token or key service that keeps the signing keys. Default: the environment variable
   * `CIPHERLOG_TOKEN`. New signing keys are created there, and the other keys stay in the file. If the token lacks
   * Ed25519, as most TPMs do, it seals the file instead, which then needs both the passphrase and the token to open.
   */
  readonly token?: string | undefined
}

const fileOptions: OptionsOf<KeyringFileOptions> = { passphrase: true, random: true, logN: true, token: true }

/**
 * Creates a keyring file at `path` (mode 0600), which {@link Keyring.save} updates.
 * @throws CipherlogError `ERR_KEYRING_FILE` if there is a file already.
 */
export async function createKeyringFile(
  path: string,
  options: KeyringFileOptions & { readonly label?: string },
): Promise<Keyring> {
  refuseUnknownOptions('createKeyringFile', options, { ...fileOptions, label: true })
  if (await exists(path))
    throw new CipherlogError('ERR_KEYRING_FILE', `${path} exists; open it, or choose another path.`)
  const token = await tokenOf(options)
  const { save, readChanged: load, lock } = new KeyringFile(path, options, token)
  requireText(options.passphrase)
  const keyring = new Keyring([], { label: options.label ?? '', save, load, lock, token })
  await keyring.save()
  return keyring
}

/**
 * Opens a keyring file.
 * @throws CipherlogError `ERR_KEYRING_FILE` if it cannot be read, `ERR_PASSPHRASE`, `ERR_TOKEN`; DecodeError if it is no keyring.
 */
export async function openKeyringFile(path: string, options: KeyringFileOptions): Promise<Keyring> {
  refuseUnknownOptions('openKeyringFile', options, fileOptions)
  const token = await tokenOf(options)
  const file = new KeyringFile(path, options, token)
  return Keyring.fromBytes(await file.read(), file.save, file.readChanged, token, file.lock)
}

/**
 * Seals a keyring file under another passphrase. Copies of the file keep the old one. A program that has the keyring open
 * gets `ERR_PASSPHRASE` when it next loads or saves it, and must be started again. The file of a generated passphrase is removed.
 * @throws as {@link openKeyringFile}; CipherlogError `ERR_LOCKED`.
 */
export async function changeKeyringPassphrase(
  path: string,
  options: KeyringFileOptions & { readonly newPassphrase: string },
): Promise<void> {
  refuseUnknownOptions('changeKeyringPassphrase', options, { ...fileOptions, newPassphrase: true })
  if (typeof options.newPassphrase !== 'string' || options.newPassphrase === '') {
    throw new TypeError('newPassphrase must be a string that is not empty')
  }
  requireText(options.newPassphrase)
  const generated = generatedPassphraseFiles(path)
  // The low cost of a generated passphrase would not protect one that a person has chosen.
  const { logN = generated.some(existsSync) ? passphraseCostDefault : undefined } = options
  const file = new KeyringFile(
    path,
    { passphrase: options.passphrase, random: options.random, logN },
    await tokenOf(options),
  )
  await file.lock('save', async () => file.saveUnder(options.newPassphrase, await file.read()))
  for (const each of generated) await rm(each, { force: true })
}

function requireText(passphrase: string): void {
  if (!hasLostBytes(passphrase)) return
  const message =
    'The new passphrase comes from bytes that are not UTF-8, so other words of its length would fit too. Convert it, or choose another.'
  throw new CipherlogError('ERR_PASSPHRASE', message)
}

async function tokenOf({ token = process.env['CIPHERLOG_TOKEN'] }: KeyringFileOptions): Promise<Token | undefined> {
  if (token === undefined || token === '') return undefined
  const { openToken } = await import('@cipherlog/crypto/signature/token')
  return openToken(token)
}

/** The file of one keyring, which other processes may change too. */
class KeyringFile {
  readonly #path: string
  readonly #options: KeyringFileOptions
  readonly #token: Token | undefined
  /** Size and time of the file when it was last read or written here. */
  #known = ''
  /** The reading of the given passphrase under which the file is sealed. */
  #passphrase: string
  /**
   * The file's scrypt cost. Saving with the default instead would weaken a keyring that was created with a higher cost.
   */
  #logN: number | undefined
  readonly #saves = new SerialQueue()
  /** A check for each lock that is held now. */
  readonly #locks = new Set<() => void>()

  constructor(path: string, options: KeyringFileOptions, token: Token | undefined) {
    this.#path = path
    this.#options = options
    this.#passphrase = options.passphrase
    this.#token = token
  }

  async read(): Promise<Uint8Array> {
    let sealed: Uint8Array
    let known: string
    try {
      known = await this.#stamp()
      sealed = new Uint8Array(await readFile(this.#path))
    } catch (cause) {
      const message = `The keyring ${this.#path} cannot be read; check the path. If it is lost, put a copy back, or use a recovery kit: \`cipherlog kit recover\`.`
      throw new CipherlogError('ERR_KEYRING_FILE', message, { cause })
    }
    sealed = await this.#withoutToken(sealed)
    const { content, passphrase } = await openWithSecretText(this.#options.passphrase, sealed)
    this.#passphrase = passphrase
    // Only now, because a file that cannot be opened, as after a change of its passphrase, must never be overwritten.
    this.#known = known
    this.#logN = passphraseCostOf(sealed)
    return content
  }

  async #withoutToken(sealed: Uint8Array): Promise<Uint8Array> {
    const { isSealedToToken } = await import('@cipherlog/crypto/signature/token')
    if (!isSealedToToken(sealed)) return sealed
    if (this.#token !== undefined) return this.#token.open(sealed)
    const message = `${this.#path} is sealed to a token; name it with \`token\` in cipherlog.toml, or CIPHERLOG_TOKEN.`
    throw new CipherlogError('ERR_TOKEN', message)
  }

  /** Resolves to undefined if the file has not changed. */
  readonly readChanged: LoadKeyring = async () => {
    await this.#saves.idle
    const isSame = await this.#stamp().then(
      (stamp) => stamp === this.#known,
      // Not there yet, or not any more.
      () => true,
    )
    return isSame ? undefined : this.read()
  }

  /** The lock is beside the real file, so that it also excludes those who reach the file through another path. */
  readonly lock = async <T>(purpose: string, work: () => Promise<T>): Promise<T> =>
    withLock(`${resolve(await followLinks(this.#path))}.${purpose}.lock`, (requireHeld) => {
      this.#locks.add(requireHeld)
      return work().finally(() => this.#locks.delete(requireHeld))
    })

  readonly save: SaveKeyring = (content) => this.saveUnder(this.#passphrase, content)

  saveUnder(passphrase: string, content: Uint8Array): Promise<void> {
    const { random = systemRandom, logN = this.#logN } = this.#options
    return this.#saves.run(async () => {
      const sealed = await sealWithPassphrase({ passphrase, plaintext: content, random, logN })
      const path = await followLinks(this.#path)
      for (const requireHeld of this.#locks) requireHeld()
      // The next save overwrites what a crash has left under this name, so no forgotten copy keeps old secrets.
      const temporary = `${path}${threadId === 0 ? '' : `.${threadId}`}.new`
      await replaceFile(path, this.#token?.hasEd25519 === false ? this.#token.seal(sealed) : sealed, temporary)
      this.#known = await this.#stamp()
    })
  }

  async #stamp(): Promise<string> {
    const { size, mtimeMs, ino } = await stat(this.#path)
    if (size > fileBytesMax) throw new RangeError(`${size} bytes`)
    return `${size} ${mtimeMs} ${ino}`
  }
}
