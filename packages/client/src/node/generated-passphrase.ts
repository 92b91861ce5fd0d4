/** The passphrase that `open` generates for a local cluster, and keeps beside its keyring. Node only. */
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { errorCode, plainBytes } from '@cipherlog/core'
import { decodeSecretText, openWithSecretText } from './passphrase.ts'

/** The lowest `logN` of scrypt, because nobody can guess 256 random bits. */
export const generatedPassphraseCost = 14

/**
 * The file of a new folder, and that of a folder of 0.5.0.
 *
 * Vite's development server serves all files of a project but a few kinds. Of the endings that it denies, `.key` is only in its
 * latest versions, and `cp folder/*` would lose a file called `.env.…`. So the ending is `.pem`, although the content is plain text.
 */
export const generatedPassphraseFiles = (keyringFile: string): [string, string] => [
  `${keyringFile}.generated-passphrase.pem`,
  `${keyringFile}.generated-passphrase`,
]

/** The file that exists, or else the one to create. */
export function generatedPassphraseFile(keyringFile: string): string {
  const [current, of050] = generatedPassphraseFiles(keyringFile)
  return existsSync(of050) ? of050 : current
}

/** Undefined if there is none, or if it no longer fits, as after an interrupted change of the passphrase. */
export async function generatedPassphraseOf(keyringFile: string): Promise<string | undefined> {
  const file = generatedPassphraseFile(keyringFile)
  if (!existsSync(file)) return undefined
  const text = decodeSecretText(await readFile(file))
  try {
    await openWithSecretText(text, plainBytes(await readFile(keyringFile)))
  } catch (error) {
    // The caller opens the keyring next, which explains any other fault.
    if (errorCode(error) === 'ERR_PASSPHRASE') return undefined
  }
  return text
}
