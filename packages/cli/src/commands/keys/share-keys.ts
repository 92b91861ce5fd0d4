/** `cipherlog keys share`: a client of this cluster can open what is sealed for a keyset. */
import { resolve } from 'node:path'
import { withLock } from '@cipherlog/client/lock'
import { readProfile } from '@cipherlog/client/profile'
import { UsageError } from '@cipherlog/common/exit-codes'
import { toHex } from '@cipherlog/core'
import type { CliCommand, Context } from '../../session/context.ts'
import { readPassphrase } from '../../terminal/passphrase.ts'
import { lockFile } from '../../session/session.ts'
import { keysetHelp, withKeyset } from './named-keyset.ts'

const aboutSharing = `
The client gets the keys of all existing versions, and they cannot be taken
back. It does not get later versions, so share again after each \`keys rotate\`.
To give a client both existing and future versions, use \`clients add --read\`
instead.
`

export function addShareKeys(keys: CliCommand): void {
  keys
    .command('share')
    .description("copy the existing keys of a keyset to a client's folder")
    .argument('<keyset>', keysetHelp)
    .argument('<folder>', "the client's folder, which `clients add --out` created")
    .option(
      '--new-passphrase-file <file>',
      "read the passphrase of the client's keyring from this file; default: $CIPHERLOG_NEW_PASSPHRASE, or a prompt",
    )
    .addHelpText('after', aboutSharing)
    .handle(async (context, text: string, folder: string, { newPassphraseFile }: ShareOptions) => {
      const directory = resolve(folder)
      const { keyset, keyEpochs } = await share(context, text, directory, newPassphraseFile)
      context.output.warn(
        `The log does not record this copy, so \`clients list\` omits it, and \`clients revoke\` does not rotate the key. End it with \`cipherlog keys rotate ${toHex(keyset)} --grace 0s\`.`,
      )
      context.output.result(
        { keyset, directory, keyEpochs },
        `The client in ${folder} opens what is sealed for ${text}, up to version ${Math.max(...keyEpochs)}.`,
      )
    })
}

interface ShareOptions {
  readonly newPassphraseFile?: string
}

/** @returns the versions shared */
async function share(
  context: Context,
  name: string,
  directory: string,
  newPassphraseFile: string | undefined,
): Promise<{ readonly keyset: Uint8Array; readonly keyEpochs: number[] }> {
  if (directory === context.directory) throw new UsageError('Name the folder of the other client.')
  const { keyringFile } = await readProfile(directory)
  await context.passphrase()
  const passphrase = await readPassphrase(
    { ...context, file: newPassphraseFile, option: '--new-passphrase-file', variable: 'CIPHERLOG_NEW_PASSPHRASE' },
    { confirm: false, question: "Passphrase of the client's keyring: " },
  )
  const [keyset, { cluster, versions, nameKeys }] = await withKeyset(context, name, async (log, keyset) => {
    const { secretOfVersion } = await import('@cipherlog/client/operator')
    const { registry } = log.view.current
    const entry = registry.keyset(keyset)!
    const versions = []
    for (const [keyEpoch, { end = 0 }] of entry.versions) {
      if (end !== 0) continue
      const secret = await secretOfVersion(log.keyring, registry, keyset, keyEpoch)
      versions.push({ keyEpoch, suite: entry.suite, secret })
    }
    return { cluster: log.cluster, versions, nameKeys: log.keyring.of('nameKey', log.cluster) }
  })
  const { openKeyringFile } = await import('@cipherlog/client')
  // The client itself may be writing its keyring.
  await withLock(lockFile({ ...context, directory }), async () => {
    const keyring = await openKeyringFile(keyringFile, { passphrase })
    if (keyring.of('client', cluster).length === 0) {
      throw new UsageError(`The client in ${directory} does not belong to this cluster.`)
    }
    for (const version of versions) keyring.add({ type: 'keyVersion', cluster, keyset, ...version })
    for (const nameKey of nameKeys) keyring.add(nameKey)
    await keyring.save()
  })
  return { keyset, keyEpochs: versions.map(({ keyEpoch }) => keyEpoch) }
}
