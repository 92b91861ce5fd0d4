/**
 * `cipherlog clients add`: a client that makes its keys elsewhere and sends a request (`cipherlog join`), one whose
 * folder or secret is made here, or one that sends its public key only.
 */
import { rm } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import type { Cipherlog, Keyring } from '@cipherlog/client'
import { formatProfile, tlsOf } from '@cipherlog/client/profile'
import { clusterFiles } from '@cipherlog/cluster/layout'
import { UsageError } from '@cipherlog/common/exit-codes'
import { readBytes, replaceContent, requireAbsent, writeNew } from '@cipherlog/common/files'
import { makeSecretFolder } from '@cipherlog/common/git-ignore'
import { shown } from '@cipherlog/common/shown-path'
import { CipherlogError, toHex, visibleName } from '@cipherlog/core'
import type { Grant } from '@cipherlog/format'
import { everything } from '@cipherlog/format/grant-operations'
import type { Invited, LackingKeyset, Operator } from '@cipherlog/operator'
import { resolveGrants } from '@cipherlog/registry/statistics-names'
import { hexBytes } from '../../arguments/arguments.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import { opensMoreHelp, withConsent } from '../../session/key-changes.ts'
import { clientNamed } from '../../session/lookups.ts'
import { readPassphrase } from '../../terminal/passphrase.ts'
import { liveProfile, changeAccess } from '../../session/session.ts'
import { warnOfLongSecret } from '../../terminal/long-secret.ts'
import { collectGrants, isForPolls } from './grants.ts'

interface AddOptions {
  readonly read?: boolean
  readonly label?: string
  readonly grant: readonly Grant[]
  readonly out?: string
  readonly secret?: boolean
  readonly newPassphraseFile?: string
  readonly publicKey?: string
  readonly possession?: string
  readonly replaces?: string
  readonly yes?: true
}

interface Registration {
  readonly grants: Grant[]
  readonly label?: string
  readonly replaces?: Uint8Array
  /** Whether the client gets keys, and not only ciphertext. */
  readonly reads: boolean
  readonly force?: true | undefined
}

interface AddedClient {
  readonly client: Uint8Array
  readonly number?: number
  readonly leaf?: number
  readonly directory?: string
  readonly secret?: string
  readonly invitation?: string
  /** Holds the invitation, if it is too long to paste. */
  readonly file?: string
  readonly keysets?: Invited['keysets']
  readonly lacking?: Invited['lacking']
}

const requestPrefix = 'cipherlog-request:'
/** Longer lines go to a file: Linux passes no argument above 128 KiB. The secret of a key for vectors has 98 KB. */
const lineLengthMax = 100_000

const aboutAdding = `
A colleague or service runs \`cipherlog join https://host:port\` on its own
machine, and sends you the request that this prints. Pass the request to this
command, and send back the invitation that it prints. Only the requester can
decrypt the invitation.
`

export function addAddClient(clients: CliCommand): void {
  clients
    .command('add')
    .description('add a client from its request, in a new folder (--out), as a secret (--secret), or by its public key')
    .argument('[name]', 'a public label for the client')
    .argument('[request...]', 'the line that `cipherlog join` printed for the client')
    .option('--read', 'let it decrypt existing and future values')
    .option('--label <text>', 'the label, instead of the name argument')
    .option(
      '--grant <pattern[:operations]>',
      'what the client may do, such as orders:put,delete; orders/* covers the namespaces below orders; may be repeated; default: everything, or only reading with --read',
      collectGrants,
      [],
    )
    .option('--out <folder>', "create the client's keys and cluster directory in this folder")
    .option('--secret', "create the client's keys and print them as one line, for CIPHERLOG_SECRET; needs --grant")
    .option(
      '--new-passphrase-file <file>',
      'read the passphrase of the new keyring from this file; default: $CIPHERLOG_NEW_PASSPHRASE, or a prompt',
    )
    .option('--public-key <hex>', 'the Ed25519 public key of a client that created its own key, 32 bytes')
    .option('--possession <hex>', 'with --public-key: its proof of possession for this cluster, 64 bytes')
    .option('--replaces <client>', 'the earlier client of this service or person, whose idempotency keys it keeps')
    .option('--yes', opensMoreHelp)
    .addHelpText('after', aboutAdding)
    .handle(async (context, name: string | undefined, rest: readonly string[], options: AddOptions) => {
      const words = [...(name === undefined ? [] : [name]), ...rest]
      const at = words.findIndex((word) => word.includes(requestPrefix))
      const request = at === -1 ? undefined : words.slice(at).join('')
      // A request has the prefix twice: before its keys, and before its signatures.
      if (new Set(request?.split(requestPrefix).slice(1)).size > 2) {
        throw new UsageError('Give one request. `cipherlog clients import` adds a list of clients.')
      }
      const named = visibleName(words.slice(0, at === -1 ? words.length : at).join(' '))
      const label = visibleName(options.label ?? named) || undefined
      if (named !== '' && named !== label) throw new UsageError('Give a name or --label, not both.')
      const { read: reads = false } = options
      const grants = grantsOf(options.grant, reads)
      const replaces = options.replaces === undefined ? undefined : await clientNamed(context, options.replaces, true)
      const registered = { grants, ...(label === undefined ? {} : { label }), ...(replaces && { replaces }) }
      const registration = { ...registered, reads, force: options.yes }
      const added = await withFile(await addClient(context, request, options, registration), context.output.json)
      context.output.result({ ...added, ...registered }, describe(added, registration))
      explain(context, added, registration)
      requireAllKeys(added)
    })
}

/** With `--read` alone a client reads everything and writes nothing. */
function grantsOf(given: readonly Grant[], reads: boolean): Grant[] {
  if (!reads) return given.length === 0 ? [everything] : [...given]
  if (given.length === 0) return [{ namespaces: '*', operations: ['read'] }]
  const wide = given.find(({ namespaces, operations }) => namespaces.endsWith('*') && !operations.includes('read'))
  if (wide !== undefined) {
    const text = `${wide.namespaces}:${wide.operations.filter((name) => name !== 'envelope' || wide.operations.length === 1).join()}`
    throw new UsageError(
      `With --read, the grant ${text} would give the keys of all that it covers. If you want that, write ${text},read. Otherwise leave it out, and add it afterwards with \`cipherlog clients grant --add\`.`,
    )
  }
  return given.map(({ operations, ...rest }) => ({ ...rest, operations: [...new Set([...operations, 'read'])] }))
}

async function addClient(
  context: Context,
  request: string | undefined,
  { out, secret, grant, publicKey, possession, newPassphraseFile, read }: AddOptions,
  registration: Registration,
): Promise<AddedClient> {
  if (secret === true) {
    if ([request, out, publicKey, possession].some((given) => given !== undefined)) {
      throw new UsageError(
        '--secret makes keys of its own; leave out the request, --out, --public-key and --possession.',
      )
    }
    if (grant.length === 0) throw new UsageError('Name the rights of the secret, such as --grant orders:put.')
    return addClientWithSecret(context, registration)
  }
  if (request !== undefined) {
    if (out !== undefined || publicKey !== undefined || possession !== undefined) {
      throw new UsageError('A request contains its own keys; leave out --out, --public-key and --possession.')
    }
    return changeAccess(context, (operator) => invite(context, operator, request, registration))
  }
  if (publicKey === undefined && possession === undefined) {
    if (out !== undefined) return addLocalClient(context, resolve(out), newPassphraseFile, registration)
    throw new UsageError(
      'Have the client run `cipherlog join https://host:port` with the address of a replica, and add the line that it prints. Or make its folder here with --out <folder>.',
    )
  }
  if (publicKey === undefined || possession === undefined) {
    throw new UsageError('Give both --public-key and --possession; the client creates them.')
  }
  if (out !== undefined) throw new UsageError('--out makes a key of its own; leave it out with --public-key.')
  if (read === true) throw new UsageError('--read needs a request from the client, which `cipherlog join` prints.')
  const keys = {
    publicKey: hexBytes(publicKey, 32, '--public-key'),
    possession: hexBytes(possession, 64, '--possession'),
  }
  const { reads: _, force: __, ...registered } = registration
  return changeAccess(context, async (operator, log, warn) => {
    const { grantWarnings, requireOperations } = await import('@cipherlog/operator/access')
    requireOperations(log.view.current.registry, registered.grants)
    grantWarnings(log.view.current.registry, registered.grants).forEach(warn)
    const client = log.random.bytes(16)
    const grants = resolveGrants(log.view.current.registry, registered.grants)
    const { number, leaf } = await operator.submit({ type: 'addClient', client, ...keys, ...registered, grants })
    return { client, number, leaf }
  })
}

/** Writes an invitation that is too long to paste to a file. With `--json` it stays in the result. */
async function withFile(added: AddedClient, isForProgram: boolean): Promise<AddedClient> {
  const { invitation, client } = added
  if (isForProgram || invitation === undefined || invitation.length <= lineLengthMax) return added
  const file = resolve(`${toHex(client)}.invitation`)
  await writeNew(file, `${invitation}\n`)
  return { ...added, file }
}

async function invite(
  context: Context,
  operator: Operator,
  request: string,
  registration: Registration,
): Promise<AddedClient> {
  const { event, ...invited } = await withConsent(context, registration.force, (force) =>
    operator.invite(request, { ...registration, force }),
  )
  return event === undefined ? invited : { ...invited, number: event.number, leaf: event.leaf }
}

/** Creates a folder like that of `init`, without nodes and without an operator's key. */
async function addLocalClient(
  context: Context,
  directory: string,
  newPassphraseFile: string | undefined,
  registration: Registration,
): Promise<AddedClient> {
  const profile = await liveProfile(context)
  const file = (name: keyof typeof clusterFiles): string => join(directory, clusterFiles[name])
  const made = ['profile', 'keyring', 'trustPolicy'] as const
  for (const name of made) await requireAbsent(file(name))
  await context.passphrase()
  const passphrase = await readPassphrase(
    { ...context, file: newPassphraseFile, option: '--new-passphrase-file', variable: 'CIPHERLOG_NEW_PASSPHRASE' },
    { confirm: true, question: "Passphrase for the new client's keyring: " },
  )
  return changeAccess(context, async (operator, log) => {
    await makeSecretFolder(directory)
    try {
      const { createKeyringFile } = await import('@cipherlog/client')
      const keyring = await createKeyringFile(file('keyring'), { passphrase, label: registration.label ?? '' })
      const added = await inviteHere(context, operator, log, keyring, registration)
      await replaceContent(file('trustPolicy'), await readBytes(profile.trustPolicyFile))
      const own = {
        ...profile,
        directory,
        client: added.client,
        trustPolicyFile: file('trustPolicy'),
        keyringFile: file('keyring'),
        memoryFile: file('memory'),
      }
      await replaceContent(file('profile'), formatProfile(own))
      return { ...added, directory }
    } catch (error) {
      // An incomplete client is useless and would block the next attempt.
      for (const name of made) await rm(file(name), { force: true })
      throw error
    }
  })
}

async function addClientWithSecret(context: Context, registration: Registration): Promise<AddedClient> {
  if (context.requestFile !== undefined) {
    throw new UsageError(
      '--secret cannot wait for the signatures of other operators; have the client run `cipherlog join`.',
    )
  }
  const profile = await liveProfile(context)
  const tls = await tlsOf(profile)
  return changeAccess(context, async (operator, log) => {
    const { Keyring } = await import('@cipherlog/client')
    const { encodeSecret } = await import('@cipherlog/operator')
    const keyring = new Keyring()
    const added = await inviteHere(context, operator, log, keyring, registration)
    return {
      ...added,
      secret: encodeSecret({ endpoints: profile.endpoints, trustPolicy: log.trustPolicy, keyring, tls }),
    }
  })
}

/** Has a local keyring join like a remote client. */
async function inviteHere(
  context: Context,
  operator: Operator,
  log: Cipherlog,
  keyring: Keyring,
  registration: Registration,
): Promise<AddedClient> {
  const { acceptInvitation, requestToJoin } = await import('@cipherlog/operator')
  const request = await requestToJoin(keyring, log.cluster, log.random)
  await keyring.save()
  const { invitation, ...added } = await invite(context, operator, request, registration)
  await acceptInvitation(keyring, invitation!)
  await keyring.save()
  return added
}

function describe({ client, leaf, directory, secret, invitation, file }: AddedClient, { label }: Registration): string {
  const who = label === undefined ? toHex(client) : `${label} (${toHex(client)})`
  if (secret !== undefined) return secret
  if (file !== undefined) return shown(file)
  if (invitation !== undefined) return `cipherlog join ${invitation}`
  if (directory === undefined) return `Added client ${who} at leaf ${leaf}.`
  return `Added client ${who} at leaf ${leaf}. It connects with: cipherlog --dir ${shown(directory)} …`
}

const reasons: Readonly<Record<LackingKeyset['why'], string>> = {
  notReader: 'this keyring does not read it either; one of its readers can run the same command',
  full: 'its key is too large for another reader',
}

function requireAllKeys({ lacking = [] }: AddedClient): void {
  if (lacking.length === 0) return
  const gaps = lacking.map(({ keyset, why }) => `It cannot open keyset ${toHex(keyset)}: ${reasons[why]}.`)
  throw new CipherlogError('ERR_KEYS_NOT_GIVEN', `The client is added, but lacks a key. ${gaps.join(' ')}`, {
    details: { lacking },
  })
}

/** Hints beside the line that is to be sent. */
function explain(
  { output }: Context,
  { client, leaf, secret, invitation, file, keysets = [] }: AddedClient,
  { label, reads, grants }: Registration,
): void {
  if (invitation !== undefined) {
    const done = leaf === undefined ? 'was there already, with these rights' : `has its rights from leaf ${leaf} on`
    const what =
      file === undefined ? 'the line above' : 'the file above, which holds keys for vectors, for `cipherlog join FILE`'
    output.note(`${label ?? toHex(client)} ${done}. Send back ${what}; only the requester can open it.`)
  }
  if (secret !== undefined) {
    output.note(
      `Added client ${toHex(client)} at leaf ${leaf}. Store the line above as CIPHERLOG_SECRET: it is the only copy of its keys, and is not encrypted.`,
    )
    warnOfLongSecret(output, secret)
  }
  for (const { keyset, retired } of keysets) {
    if (retired !== undefined)
      output.note(`It does not get the retired versions of keyset ${toHex(keyset)}: ${retired.join(', ')}.`)
  }
  if (!reads) return
  const patterns = grants.map(({ namespaces }) => namespaces)
  const except = grants.some(isForPolls) ? ', except for the ballots of polls' : ''
  output.note(
    `It can decrypt ${patterns.includes('*') ? 'ALL namespaces' : patterns.join(', ')}${except}. \`cipherlog clients revoke\` ends its access, but cannot take back the keys and data that it already has.`,
  )
}
