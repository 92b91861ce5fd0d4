/**
 * The files of a cluster directory whose keyring was stolen. The keyring is renewed in place before any event, so the directory
 * works whenever the replacement stops. A file records the stolen keys until it is finished.
 */
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { changeKeyringPassphrase, openKeyringFile, type Cipherlog } from '@cipherlog/client'
import { formatProfile, readProfile, type Profile } from '@cipherlog/client/profile'
import { readText, readTrustPolicy, replaceContent } from '@cipherlog/common/files'
import { CipherlogError, equalBytes, toHex } from '@cipherlog/core'
import { exists } from '@cipherlog/core/files'
import { operatorKeysOf, requireOperator, type Theft } from '@cipherlog/operator/theft'
import { z } from 'zod'
import { ClientKeyrings, keyringFileOf, labelsIn } from '../client-keyrings.ts'
import { clusterFiles } from '../layout.ts'

const ids = z.array(z.hex())
const theftFile = z.strictObject({ client: z.hex(), otherClients: ids, operatorKeys: ids })

/** The theft whose answer is not finished. @throws CipherlogError `ERR_FILE` */
export async function pendingTheft(directory: string): Promise<Theft | undefined> {
  const path = join(directory, clusterFiles.theft)
  if (!(await exists(path))) return undefined
  const text = await readText(path)
  try {
    return theftFile.parse(JSON.parse(text))
  } catch (cause) {
    throw new CipherlogError('ERR_FILE', `${path} is damaged; remove it to begin the replacement again.`, { cause })
  }
}

/**
 * Records what a copy of the directory holds.
 * @param stolen - the client of the stolen keyring. In a directory from a kit, it is not the directory's own.
 * @throws as {@link requireOperator}.
 */
export async function recordTheft(directory: string, log: Cipherlog, stolen: Uint8Array): Promise<Theft> {
  requireOperator(log)
  const { cluster, keyring, identity, view } = log
  const stored = new ClientKeyrings(directory, log)
  const otherClients = equalBytes(stolen, identity!.client) ? [] : [toHex(identity!.client)]
  for (const label of await labelsIn(directory)) {
    const client = (await stored.find(label))?.identity(cluster)?.client
    if (client !== undefined && view.current.registry.client(client) !== undefined) otherClients.push(toHex(client))
  }
  const theft = { client: toHex(stolen), otherClients, operatorKeys: operatorKeysOf(keyring, cluster) }
  await replaceContent(join(directory, clusterFiles.theft), `${JSON.stringify(theft)}\n`)
  return theft
}

/**
 * Gives the keyring new keys and a new passphrase, unless it has them. The caller holds the lock of the directory.
 * @param newPassphrase - returns undefined to keep the present one.
 * @returns the passphrase from now on.
 */
export async function renewKeyring(
  { directory, keyringFile, trustPolicyFile, token }: Profile,
  theft: Theft,
  present: string,
  newPassphrase: () => Promise<string | undefined>,
): Promise<string> {
  const { cluster } = await readTrustPolicy(trustPolicyFile)
  let passphrase = present
  let keyring = await openKeyringFile(keyringFile, { passphrase, token })
  const former = [theft.client, ...theft.otherClients]
  const successor = () => keyring.of('client', cluster).find(({ client }) => !former.includes(toHex(client)))?.client
  if (successor() === undefined) {
    passphrase = (await newPassphrase()) ?? present
    if (passphrase !== present) {
      await changeKeyringPassphrase(keyringFile, { passphrase: present, newPassphrase: passphrase, token })
      keyring = await openKeyringFile(keyringFile, { passphrase, token })
    }
    // They are sealed under the stolen reader, and their clients are revoked next.
    for (const label of await labelsIn(directory)) await rm(keyringFileOf(directory, label))
    keyring.renew(cluster)
    await keyring.save()
  }
  const profile = { ...(await readProfile(directory)), client: successor()! }
  await replaceContent(join(directory, clusterFiles.profile), formatProfile(profile))
  return passphrase
}

export const forgetTheft = (directory: string): Promise<void> => rm(join(directory, clusterFiles.theft))
