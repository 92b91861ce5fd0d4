/** Reads and writes the file of a recovery kit (docs/reference/formats/recovery-kit.md), and makes a cluster directory from kits. */
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createKeyringFile, Keyring } from '@cipherlog/client'
import { openWithSecretText, passphraseIn } from '@cipherlog/client/cluster-folder'
import { formatProfile } from '@cipherlog/client/profile'
import { requireEmpty } from '@cipherlog/cluster/create-cluster'
import { clusterFiles } from '@cipherlog/cluster/layout'
import { UsageError } from '@cipherlog/common/exit-codes'
import { createDraft, moveIntoPlace, readBytes, replaceContent, writeNew } from '@cipherlog/common/files'
import { ignoreInGit } from '@cipherlog/common/git-ignore'
import { CipherlogError, decode, DecodeError, encode, equalBytes, errorCode, systemRandom } from '@cipherlog/core'
import { sealWithPassphrase } from '@cipherlog/crypto/seal'
import { recoveryKit, type RecoveryKit } from '@cipherlog/format/recovery-kit'
import { copyOperatorKeys } from '@cipherlog/operator/kit'
import { encodeTrustPolicy, Registry } from '@cipherlog/registry'

const fileBytesMax = 64 * 1024 * 1024
/** The file of a recovered directory that decrypts backups. */
export const identityFile = 'me.identity'

/** @throws CipherlogError `ERR_FILE`, `ERR_PASSPHRASE` */
export async function readKit(path: string, passphrase: string): Promise<RecoveryKit> {
  return (await openKit(path, passphrase)).kit
}

/** As {@link readKit}. @returns also the reading of the text under which the kit is sealed, and a warning if nobody can type it. */
export async function openKit(path: string, text: string) {
  const sealed = await readBytes(path, fileBytesMax)
  try {
    const { content, passphrase } = await openWithSecretText(text, sealed)
    const canBeTyped = passphrase === passphraseIn(text)
    const warning = canBeTyped
      ? undefined
      : `The passphrase of ${path} includes a line end or a byte order mark, so nobody can type it. Make a new kit.`
    return { kit: decode(recoveryKit, content, fileBytesMax), passphrase, warning }
  } catch (cause) {
    if (errorCode(cause) === 'ERR_PASSPHRASE') {
      const message = `${path} does not open with this passphrase, or is damaged or no recovery kit. A kit has a passphrase of its own.`
      throw new CipherlogError('ERR_PASSPHRASE', message, { cause })
    }
    if (!(cause instanceof DecodeError)) throw cause
    throw new CipherlogError('ERR_FILE', `${path} is not a recovery kit; name another file.`, { cause })
  }
}

export async function writeKit(path: string, passphrase: string, kit: RecoveryKit): Promise<void> {
  const sealed = await sealWithPassphrase({ passphrase, plaintext: encode(recoveryKit, kit), random: systemRandom })
  await replaceContent(path, sealed, 0o600)
}

/** @throws UsageError if the kit belongs to another cluster. */
export function requireCluster(kit: RecoveryKit, path: string, cluster: Uint8Array): void {
  if (!equalBytes(kit.trustPolicy.cluster, cluster)) throw new UsageError(`${path} is the kit of another cluster.`)
}

/**
 * Makes a cluster directory without nodes. Its keyring has the keys of all kits, and its client is that of the first.
 * @param directory - absolute; new or empty. It appears complete or not at all.
 */
export async function recoverDirectory(directory: string, kits: readonly RecoveryKit[], passphrase: string) {
  const { trustPolicy, genesis, endpoints, keyring: first } = kits[0]!
  const { cluster } = trustPolicy
  const { client } = Keyring.fromBytes(first).identity(cluster)!
  const { name } = Registry.fromGenesis(genesis).genesis
  const token = kits.find((kit) => kit.token !== undefined)?.token
  await requireEmpty(directory)
  const { draft, target } = await createDraft(directory)
  const file = (key: keyof typeof clusterFiles): string => join(draft, clusterFiles[key])
  try {
    await ignoreInGit(draft)
    // The token may be lost too, and reading does not need it.
    const keyring = await createKeyringFile(file('keyring'), { passphrase, label: 'me', token: '' })
    for (const [i, kit] of kits.entries()) {
      const keys = Keyring.fromBytes(kit.keyring)
      copyOperatorKeys(keyring, cluster, keys.operators(cluster))
      for (const entry of keys.entries) {
        if (entry.type !== 'operator' && (entry.type !== 'client' || i === 0)) keyring.add(entry)
      }
    }
    await keyring.save()
    await writeFile(file('genesis'), genesis)
    await writeFile(file('trustPolicy'), encodeTrustPolicy(trustPolicy))
    const identities = [...new Set(kits.flatMap((kit) => kit.identities ?? []))]
    if (identities.length > 0) await writeNew(join(draft, identityFile), `${identities.join('\n')}\n`, 0o600)
    const paths = { trustPolicyFile: file('trustPolicy'), keyringFile: file('keyring'), memoryFile: file('memory') }
    await writeFile(file('profile'), formatProfile({ directory: draft, name, endpoints, client, token, ...paths }))
    await moveIntoPlace(draft, target)
    return { name, client, operatorKeys: keyring.operators(cluster).length, hasIdentity: identities.length > 0 }
  } catch (error) {
    await rm(draft, { recursive: true, force: true })
    throw error
  }
}
