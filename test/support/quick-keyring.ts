/** Each command derives the key of its keyring from the passphrase, which would be half of the work of a test. */
import { readProfile } from '@cipherlog/cluster'
import { openKeyringFile } from '@cipherlog/client'

/** Gives the keyring of a cluster's folder the lowest cost. The file keeps it. */
export async function quickenKeyring(directory: string, passphrase: string): Promise<void> {
  const { keyringFile } = await readProfile(directory)
  await (await openKeyringFile(keyringFile, { passphrase, logN: 14 })).save()
}
