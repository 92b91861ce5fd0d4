/**
 * Turns the text of a secret into a passphrase, whether it comes from a file, a pipe, a variable or a prompt. Node only.
 *
 * Invariant: a file that any release has sealed still opens with the input that sealed it.
 */
import { StringDecoder } from 'node:string_decoder'
import { decodeFileText, errorCode } from '@cipherlog/core'
import { openWithPassphrase } from '@cipherlog/crypto/seal'

const mark = '\ufeff'
const withoutMark = (text: string): string => (text.startsWith(mark) ? text.slice(1) : text)

/** The whole text, with its byte order mark. @throws as `decodeFileText`. */
export function decodeSecretText(bytes: Uint8Array): string {
  const { text, marked } = decodeFileText(bytes)
  return marked ? mark + text : text
}

/** The first line, without a byte order mark. */
export const passphraseIn = (text: string): string => withoutMark(text).split(/[\r\n]/)[0]!

/** The passphrase, and then the forms in which releases up to 0.2.0 have read a variable, a file and a pipe. */
function readingsOf(text: string): string[] {
  const utf16 = Buffer.from(text, 'utf16le')
  const misread = text.startsWith(mark) ? [utf16, Buffer.from(utf16).swap16()] : []
  const piped = [text, ...misread.map((bytes) => new StringDecoder().write(bytes))]
  const ofPipe = piped.map((each) => each.split(/[\r\n\u2028\u2029]/)[0]!)
  return [...new Set([passphraseIn(text), text, withoutMark(text).split(/\r?\n/)[0]!, ...ofPipe])]
}

/**
 * Opens a keyring or a kit. Each reading costs one run of scrypt, and a plain passphrase has only one.
 * @returns also the passphrase that fits. Saving under it keeps the file open to the other programs that use it.
 * @throws as `openWithPassphrase`.
 */
export async function openWithSecretText(
  text: string,
  sealed: Uint8Array,
): Promise<{ readonly content: Uint8Array; readonly passphrase: string }> {
  let failure: unknown
  for (const passphrase of readingsOf(text)) {
    try {
      return { content: await openWithPassphrase({ passphrase, sealed }), passphrase }
    } catch (error) {
      if (errorCode(error) !== 'ERR_PASSPHRASE') throw error
      failure = error
    }
  }
  throw failure
}
