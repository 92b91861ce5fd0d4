/**
 * The folder of a witness:
 *
 *     witness.key    its name and its secret key
 *     logs           tlog-policy lines of the logs that it knows; it is read again when it changes
 *     signed/        the newest checkpoint that it signed of each log, by SHA-256 of the origin
 *     split-views/   of each log that has signed two histories, a pair of checkpoints that shows it
 *
 * Never restore an older copy of this folder: the witness could then sign another history.
 */
import { mkdir, readFile, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { parsePolicyLines } from '@cipherlog/cluster/policy-lines'
import { readText, replaceContent, writeNew } from '@cipherlog/common/files'
import { makeSecretFolder } from '@cipherlog/common/git-ignore'
import { CipherlogError, fromBase64, toBase64, toHex, unlessThrown, utf8, type Random } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import { sha256 } from '@cipherlog/crypto/hash'
import { generateSigningKey, publicKeyOf } from '@cipherlog/crypto/signature'
import { cosignatureKeyType, formatVkey, openNote, type VerifierKey } from '@cipherlog/merkle/verify'
import type { WitnessStore } from './witness.ts'

const files = { key: 'witness.key', logs: 'logs', signed: 'signed', splitViews: 'split-views' } as const

export interface WitnessKey {
  readonly name: string
  /** Ed25519 seed, 32 bytes. */
  readonly secretKey: Uint8Array
}

/** The vkey with which others verify the witness. */
export function vkeyOf({ name, secretKey }: WitnessKey): string {
  return formatVkey({ name, type: cosignatureKeyType, publicKey: publicKeyOf(secretKey) })
}

/** @throws CipherlogError `ERR_FILE` if there is a witness in the folder. */
export async function createWitness(folder: string, name: string, random: Random): Promise<WitnessKey> {
  const { secretKey } = generateSigningKey(random)
  await makeSecretFolder(folder)
  await mkdir(join(folder, files.signed), { recursive: true })
  await mkdir(join(folder, files.splitViews), { recursive: true })
  await writeNew(join(folder, files.key), `${name}\n${toBase64(secretKey)}\n`, 0o600)
  await writeFile(join(folder, files.logs), '# The logs to sign for, one line each: log VKEY\n', { flag: 'a' })
  return { name, secretKey }
}

export async function readWitnessKey(folder: string): Promise<WitnessKey> {
  const file = join(folder, files.key)
  const [name, secret, end] = (await readText(file)).split('\n')
  const secretKey = unlessThrown(CipherlogError, () => fromBase64(secret ?? ''))
  if (name !== undefined && name !== '' && secretKey?.length === 32 && end === '') return { name, secretKey }
  throw new CipherlogError('ERR_FILE', `${file} is not the key of a witness; make one with \`cipherlog witness init\`.`)
}

/** The logs in the folder. A change of the file takes effect at once. */
export class KnownLogs {
  readonly #file: string
  #keys: readonly VerifierKey[] = []
  #changedAt = -1

  constructor(folder: string) {
    this.#file = join(folder, files.logs)
  }

  get keys(): readonly VerifierKey[] {
    return this.#keys
  }

  /** @returns whether the file has changed. @throws CipherlogError `ERR_FILE`; then the logs stay as they were. */
  async reload(): Promise<boolean> {
    const { mtimeMs } = await stat(this.#file)
    if (mtimeMs === this.#changedAt) return false
    this.#changedAt = mtimeMs
    this.#keys = parsePolicyLines(await readText(this.#file), this.#file).logs
    return true
  }
}

/** @param key - verifies what was read: the witness has signed each of these notes. */
export function signedNotes(folder: string, key: VerifierKey, requireHeld?: () => void): WitnessStore {
  const fileOf = (origin: string): string => join(folder, files.signed, toHex(sha256(utf8(origin))))
  const known = new Map<string, string | undefined>()
  return {
    async read(origin) {
      if (!known.has(origin)) known.set(origin, await readSigned(fileOf(origin), key))
      return known.get(origin)
    },
    async write(origin, note) {
      requireHeld?.()
      await replaceContent(fileOf(origin), note, 0o600)
      known.set(origin, note)
    },
  }
}

async function readSigned(file: string, key: VerifierKey): Promise<string | undefined> {
  const note = await unlessMissing(readFile(file, 'utf8'))
  if (note === undefined) return undefined
  try {
    openNote(note, [key])
    return note
  } catch (cause) {
    if (!(cause instanceof CipherlogError)) throw cause
    const message = `${file} is damaged, so this witness no longer knows what it has signed: make a new one, with a new key.`
    throw new CipherlogError('ERR_WITNESS_STATE', message, { cause })
  }
}

/**
 * Keeps the first evidence against a log. More would prove no more, and a hostile log could fill the disk with it.
 * @returns its path; undefined if there is some already.
 */
export async function keepEvidence(folder: string, origin: string, evidence: string): Promise<string | undefined> {
  const file = join(folder, files.splitViews, `${toHex(sha256(utf8(origin))).slice(0, 16)}.json`)
  try {
    await writeFile(file, evidence, { flag: 'wx' })
    return file
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EEXIST') return undefined
    throw error
  }
}
