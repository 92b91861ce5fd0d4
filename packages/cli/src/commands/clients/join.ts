/**
 * `cipherlog join`: creates a client directory for an existing cluster. The keys are created locally. The operator gets
 * the public keys as one line of text, and answers with an invitation.
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { Keyring } from '@cipherlog/client'
import { formatProfile, readProfile } from '@cipherlog/client/profile'
import { clusterFiles } from '@cipherlog/cluster/layout'
import { UsageError } from '@cipherlog/common/exit-codes'
import { readText, readTrustPolicy, replaceContent } from '@cipherlog/common/files'
import { makeSecretFolder } from '@cipherlog/common/git-ignore'
import { shown } from '@cipherlog/common/shown-path'
import { equalBytes, toHex } from '@cipherlog/core'
import { withLock } from '@cipherlog/core/lock'
import type { CliCommand, Context } from '../../session/context.ts'
import { lockFile } from '../../session/session.ts'

const aboutJoining = `
Joining takes three steps:

  1. You:          cipherlog join https://10.0.0.4:7443
  2. An operator:  cipherlog clients add NAME --read REQUEST
  3. You:          cipherlog join INVITATION

The request holds no secret, and only you can decrypt the invitation. Afterwards
the directory is ready for commands and for Cipherlog.open().

Get the invitation over a channel that nobody else can write to, because it
determines which cluster you trust.
`

export function addJoin(program: CliCommand): void {
  program
    .command('join')
    .description('request access to a cluster, or accept an invitation')
    .argument('[line...]', 'the address of a replica (https://host:port), or the invitation, or a file that holds it')
    .addHelpText('after', aboutJoining)
    .handle(async (context, words: readonly string[]) => {
      const { isInvitation } = await import('@cipherlog/operator')
      const text = words.join('')
      const address = addressIn(text)
      if (text.includes('cipherlog-request:')) {
        throw new UsageError('This is a request; send it to an operator, and give the line that comes back here.')
      }
      if (text === '' || address !== undefined) return request(context, address)
      return accept(context, isInvitation(text) ? text : await readText(words.join(' ')))
    })
}

/** `https://host:port`; the scheme may be left out. */
function addressIn(text: string): string | undefined {
  const address = /^[\w.-]+:\d+$/.test(text) ? `https://${text}` : text
  return /^https:\/\/[^\s/]+\/?$/.test(address) ? new URL(address).origin : undefined
}

/** Prints the request of this folder's client. Makes its keys if there are none. */
async function request(context: Context, address: string | undefined): Promise<void> {
  const { directory, output } = context
  const { cluster, name } = await clusterToJoin(context, address)
  const { requestToJoin } = await import('@cipherlog/operator')
  await makeSecretFolder(directory)
  const line = await withLock(lockFile(context), async () => {
    const keyring = await ownKeyring(context)
    const made = await requestToJoin(keyring, cluster)
    if (keyring.unsaved) await keyring.save()
    return made
  })
  output.note(
    `Send this line to an operator of ${name}, who runs \`cipherlog clients add NAME --read LINE\`. It holds no secret. Then run \`cipherlog join LINE\` here with the line that comes back.`,
  )
  output.result({ directory, cluster, request: line }, line)
}

/** The cluster of the folder or, if it has none yet, of the replica at the address. */
async function clusterToJoin(
  { directory, output }: Context,
  address: string | undefined,
): Promise<{ readonly cluster: Uint8Array; readonly name: string }> {
  const { clusterAt } = await import('@cipherlog/client/cluster-folder')
  output.progress('Connecting …')
  const there = address === undefined ? undefined : await clusterAt(address)
  if (existsSync(join(directory, clusterFiles.profile))) {
    const { name, trustPolicyFile } = await readProfile(directory)
    const { cluster } = await readTrustPolicy(trustPolicyFile)
    if (there !== undefined && !equalBytes(there.cluster, cluster)) {
      throw new UsageError(`${shown(directory)} belongs to another cluster, ${name}; choose a new folder with --dir.`)
    }
    return { cluster, name }
  }
  if (there === undefined) {
    throw new UsageError(
      'Give the address of a replica, such as `cipherlog join https://10.0.0.4:7443`; ask an operator.',
    )
  }
  return there
}

async function ownKeyring(context: Context): Promise<Keyring> {
  const path = join(context.directory, clusterFiles.keyring)
  const { createKeyringFile, openKeyringFile } = await import('@cipherlog/client')
  if (existsSync(path)) return openKeyringFile(path, { passphrase: await context.passphrase() })
  return createKeyringFile(path, { passphrase: await context.passphrase(true) })
}

/** Adds the keys of an invitation, and writes the files that the folder lacks. */
async function accept(context: Context, line: string): Promise<void> {
  const { directory, output } = context
  const keyringFile = join(directory, clusterFiles.keyring)
  if (!existsSync(keyringFile)) {
    throw new UsageError(
      `${shown(directory)} has made no request; run \`cipherlog join https://host:port\` first, or name the folder that did with --dir.`,
    )
  }
  const { acceptInvitation } = await import('@cipherlog/operator')
  const { encodeTrustPolicy } = await import('@cipherlog/registry')
  const { client, name, keysets } = await withLock(lockFile(context), async () => {
    const keyring = await ownKeyring(context)
    const content = await acceptInvitation(keyring, line)
    await keyring.save()
    const file = (of: keyof typeof clusterFiles): string => join(directory, clusterFiles[of])
    if (existsSync(file('profile'))) return content
    const { client, endpoints, trustPolicy } = content
    await replaceContent(file('trustPolicy'), encodeTrustPolicy(trustPolicy))
    const files = { trustPolicyFile: file('trustPolicy'), keyringFile, memoryFile: file('memory') }
    await replaceContent(file('profile'), formatProfile({ directory, name: content.name, endpoints, client, ...files }))
    return content
  })
  const opened = keysets.map(({ keyset, secrets }) => ({ keyset, keyEpochs: secrets.map(([keyEpoch]) => keyEpoch) }))
  output.result(
    { directory, name, client, keysets: opened },
    `${shown(directory)} connects to ${name} as client ${toHex(client)}${keysets.length === 0 ? '' : ', and opens what it may read'}.`,
  )
  output.note(
    '`cipherlog namespaces list` shows the namespaces; an application opens the folder with Cipherlog.open().',
  )
}
