/** Takes a passphrase from the text of a file, a variable or a prompt. */
import { CipherlogError, hasLostBytes } from '@cipherlog/core'

/**
 * @param source - the file or the variable that the text comes from, for warnings.
 * @returns a new passphrase; otherwise the text itself, whose readings `openWithSecretText` tries.
 * @throws CipherlogError `ERR_PASSPHRASE` if it is empty, or if a new one is not text
 */
export async function passphraseFrom(
  text: string,
  source: { readonly file: string | undefined; readonly variable: string; readonly warn: (text: string) => void },
  isNew: boolean,
): Promise<string> {
  const { passphraseIn } = await import('@cipherlog/client/cluster-folder')
  const lines = text.split(/[\r\n]/).filter((line) => passphraseIn(line) !== '')
  notEmpty(lines.join(''))
  if (!isNew) {
    if (hasLostBytes(lines[0]!))
      source.warn('The passphrase is not UTF-8, so other words of its length fit too. Change it, or make a new kit.')
    return text
  }
  // The first line of a longer secret, such as a PEM block, may be public.
  const keepsAllLines = source.file === undefined && lines.length > 1
  const passphrase = keepsAllLines ? text : notEmpty(passphraseIn(text))
  // UTF-16 without its mark is full of zeros.
  if (hasLostBytes(passphrase) || passphrase.includes('\0')) throw notText()
  if (keepsAllLines)
    source.warn(`All lines of ${source.variable} are the passphrase, so no prompt or pipe can supply it.`)
  else if (lines.length > 1) source.warn(`Only the first line of ${source.file} is the passphrase.`)
  return passphrase
}

function notEmpty(passphrase: string): string {
  if (passphrase === '') throw passphraseError('The passphrase is empty; choose one.')
  return passphrase
}

export const notText = () => passphraseError('The passphrase is not text in UTF-8; convert it, or choose another.')

export function passphraseError(message: string): CipherlogError {
  return new CipherlogError('ERR_PASSPHRASE', message)
}
