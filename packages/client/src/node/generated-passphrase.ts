/** The passphrase that `open` generates for a local cluster, and keeps beside its keyring. Node only. */
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { errorCode, plainBytes } from '@cipherlog/core'
import { decodeSecretText, openWithSecretText } from './passphrase.ts'

/** The lowest `logN` of scrypt, because nobody can guess 256 random bits. */
export const generatedPassphraseCost = 14

export const generatedPassphraseFile = (keyringFile: string): string => `${keyringFile}.generated-passphrase`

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
