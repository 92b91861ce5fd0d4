/**
 * Parses age keys (https://age-encryption.org). Errors here have no cause, because those of the library repeat the
 * key, which may be secret.
 */
import { UsageError } from '@cipherlog/common/exit-codes'
import { readText } from '@cipherlog/common/files'
import type { Decrypter, Encrypter } from 'age-encryption'

/** @throws UsageError unless all recipients are public keys. */
export async function encrypterTo(recipients: readonly string[]): Promise<Encrypter> {
  const age = await import('age-encryption')
  const encrypter = new age.Encrypter()
  if (recipients.every((recipient) => succeeds(() => encrypter.addRecipient(recipient)))) return encrypter
  throw new UsageError(
    '--encrypt-to takes public keys of age, such as age1…; `age-keygen -y key.txt` prints the one of a key file.',
  )
}

/** @param identity - file with secret keys. @throws UsageError if it has none, or a damaged one; CipherlogError `ERR_FILE`. */
export async function decrypterWith(identity: string): Promise<Decrypter> {
  const age = await import('age-encryption')
  const decrypter = new age.Decrypter()
  const keys = (await readText(identity)).split(/\s+/).filter((word) => word.startsWith('AGE-SECRET-KEY-'))
  if (keys.length === 0)
    throw new UsageError(`${identity} contains no age secret key. \`age-keygen\` creates such a file.`)
  if (keys.every((key) => succeeds(() => decrypter.addIdentity(key)))) return decrypter
  throw new UsageError(`A secret key of age in ${identity} is damaged; copy the file again.`)
}

function succeeds(add: () => void): boolean {
  try {
    add()
    return true
  } catch {
    return false
  }
}
