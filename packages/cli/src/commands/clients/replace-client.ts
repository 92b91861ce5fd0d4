/** `cipherlog clients replace`: a new secret for a client, as a routine or after the theft of a secret or keyring. */
import { listNodes } from '@cipherlog/cluster/layout'
import { UsageError } from '@cipherlog/common/exit-codes'
import { shown } from '@cipherlog/common/shown-path'
import { parseMoment } from '@cipherlog/common/units'
import { counted, errorCode, fromHex, toHex } from '@cipherlog/core'
import { withLock } from '@cipherlog/core/lock'
import type { IndexProgress, ReplacedClient } from '@cipherlog/operator'
import { collect, noteTimes } from '../../arguments/arguments.ts'
import { confirm } from '../../session/confirm.ts'
import { CommandEnded, type CliCommand, type Context } from '../../session/context.ts'
import { lineNamed } from '../../session/lookups.ts'
import { changeAccess, liveProfile, lockFile, withAnonymousClient, withLog } from '../../session/session.ts'
import { readPassphrase } from '../../terminal/passphrase.ts'

interface ReplaceOptions {
  readonly stolen?: true
  readonly finish?: true
  readonly reason?: string
  readonly out?: string
  readonly since?: string
  readonly keep: readonly string[]
  readonly yes?: true
  readonly newPassphraseFile?: string
}

const aboutReplacing = `
With --out, a successor gets the same label, grants, keys and idempotency keys.
Both secrets work until --finish revokes the old one, and rotates its keys.

With --stolen, it first revokes the client, rotates every key that the thief
has, and replaces the name key. Older values stay disclosed. At the end, it reads
the whole log, and prints how many records the client has written.

For the client of your own keyring, it also replaces your operator key and the
passphrase. It shows the key events since --since, and asks before it removes
the clients, kits, readers and keys that they have added.

If the command is interrupted, run it again. Once --stolen has ended with 0,
another run answers another theft, and revokes the successor. If several
operators must sign, each run with --request writes the next request.
`

export function addReplaceClient(clients: CliCommand): void {
  clients
    .command('replace')
    .description('give a client a new secret without an outage, or shut out the thief of its keys')
    .argument('<client>', "the client's id, or its label if that is unique")
    .option('--stolen', 'somebody else has its keys')
    .option('--finish', 'revoke the old secret, once all programs have the new one')
    .option(
      '--reason <text>',
      'the reason of the revocation, which is public and permanent; default: stolen, or replaced',
    )
    .option('--out <file>', 'write the secret of its successor to this file')
    .option('--since <time>', 'for your own keyring: a time before the theft, such as 2026-12-24T18:00Z or 2d (ago)')
    .option('--keep <id>', 'for your own keyring: an addition since then that is yours; may be repeated', collect, [])
    .option('--yes', 'for your own keyring: remove the other additions without asking')
    .option(
      '--new-passphrase-file <file>',
      'for your own keyring: read its new passphrase from this file; default: $CIPHERLOG_NEW_PASSPHRASE, or a prompt',
    )
    .addHelpText('after', aboutReplacing)
    .handle(async (context, name: string, options: ReplaceOptions) => {
      if ((options.stolen ?? options.finish ?? options.out) === undefined)
        throw new UsageError('Nothing was changed. After a theft, add --stolen. For a routine change, give --out FILE.')
      const line = await lineNamed(context, name, true)
      const client = line[0]
      if (options.stolen !== true) return replaceRoutinely(context, client, options)
      const { pendingTheft } = await import('@cipherlog/cluster/theft/own-keyring')
      const own = [toHex((await liveProfile(context)).client), (await pendingTheft(context.directory))?.client]
      const isOwn = own.includes(toHex(client)) || (await hasMadeKit(context, client, options))
      await (isOwn ? replaceKeyring(context, client, options) : replaceSecret(context, line, options))
    })
}

async function replaceRoutinely(context: Context, client: Uint8Array, { out, reason }: ReplaceOptions): Promise<void> {
  const { directory, output, requestFile } = context
  const { beginReplacement, finishReplacement } = await import('@cipherlog/cluster/theft/replace-secret')
  await changeAccess(context, async (operator, log) => {
    const { needsSignatures, ...done } = await (out === undefined
      ? finishReplacement(operator, log, { directory, client, out, reason, ...progressOf(context) })
      : beginReplacement(operator, log, { directory, client, out }))
    if (needsSignatures) return output.note('Once this request is submitted, run the same command again.')
    output.result(
      { ...done, secretFile: out },
      out === undefined ? `Only the new secret works. ${workOf(done)}` : `Wrote the new secret to ${shown(out)}.`,
    )
    if (out !== undefined)
      output.note('Both secrets work. Deploy the new one, and then run this command with --finish.')
    if (requestFile !== undefined) throw new CommandEnded()
  })
}

/** Whether this directory is from a kit, and the client is that of the keyring whose operator key the kit has copied. */
async function hasMadeKit(context: Context, client: Uint8Array, { since, out }: ReplaceOptions): Promise<boolean> {
  const { isFromKit } = await import('@cipherlog/operator/theft')
  const own = (await liveProfile(context)).client
  const registry = await withAnonymousClient(context, ({ view }) => Promise.resolve(view.current.registry))
  const named = registry.client(client)
  // The log ties no operator key to a client, but `init` gives the first operator's client this label.
  return (
    named !== undefined &&
    isFromKit(registry, own) &&
    (named.label === 'me' || (since !== undefined && out === undefined))
  )
}

/** @param line - the client, after its predecessors that still work. Nobody has said which secret the thief has, so all go. */
async function replaceSecret(context: Context, line: readonly Uint8Array[], options: ReplaceOptions): Promise<void> {
  const { directory, output } = context
  const { out, reason, since, keep, newPassphraseFile } = options
  if ((since ?? keep[0] ?? newPassphraseFile) !== undefined)
    output.warn('--since, --keep and --new-passphrase-file have no effect, because this is not your own keyring.')
  const { replaceStolenSecret } = await import('@cipherlog/cluster/theft/replace-secret')
  await changeAccess(context, async (operator, log) => {
    const [client, others] = [line.at(-1)!, line.slice(0, -1)]
    const done = await replaceStolenSecret(operator, log, {
      directory,
      client,
      others,
      out,
      reason,
      ...progressOf(context),
    })
    if (done.needsSignatures) return output.note('Once this request is submitted, run the same command again.')
    const successor =
      out === undefined
        ? 'To give it a new secret, run this again with --out FILE. A person joins again with `cipherlog join`.'
        : log.view.current.registry.client(done.successor!)!.replaces !== undefined
          ? 'Give the service its new secret.'
          : 'Give the service its new secret. Before rules 8 it has idempotency keys of its own, so a write of the old secret is applied again if the new one repeats it.'
    const operators =
      log.view.current.registry.operators.keys.length > 1
        ? ['If that keyring had the key of an operator, remove it now: `cipherlog operators change --remove KEY`.']
        : []
    const wrote = out === undefined ? '' : ` Wrote the new secret to ${shown(out)}.`
    await report(context, [...others, done.client], { ...done, secretFile: out }, wrote, [successor, ...operators])
  })
}

async function replaceKeyring(outer: Context, client: Uint8Array, options: ReplaceOptions): Promise<void> {
  const { directory, output } = outer
  const { reason, keep, yes = false } = options
  const since = options.since === undefined ? undefined : parseMoment(options.since, Date.now())
  if (since !== undefined && since > Date.now()) throw new UsageError('--since must be a time before the theft.')
  noteTimes(output, { since })
  if (options.out !== undefined) output.warn('--out has no effect, because your own keyring is renewed in place.')
  const { context, theft } = await renewed(outer, client, options)
  const { describeAddition, describeKeyset, isFromKit, replaceOwnKeyring, Replacement } =
    await import('@cipherlog/operator/theft')
  const { Operator } = await import('@cipherlog/operator')
  const { keyEventInWords } = await import('@cipherlog/audit/key-event-words')
  await changeAccess(context, async (outside, { view }) => {
    const labels = () =>
      new Map(view.current.registry.clients().map(({ id, label }) => [toHex(id), label ?? toHex(id)]))
    const done = await Operator.asOneCall(outside, 'The keyring', (operator, events) =>
      replaceOwnKeyring(new Replacement(operator, events, progressOf(context)), theft, {
        reason,
        since,
        keep,
        onEvents(list) {
          const known = labels()
          const lines = list.map(([number, operation]) => `  ${number}. ${keyEventInWords(operation, known)}`)
          output.note(['The key events since then, with those of this command:', ...lines].join('\n'))
        },
        removes: async (additions) => yes || confirm(context, `Remove ${additions.map(describeAddition).join(', ')}?`),
      }),
    )
    if (done.needsSignatures) return output.note('Once this request is submitted, run the same command again.')
    const nodes = (await listNodes(directory)).length > 0
    await (await import('@cipherlog/cluster/theft/own-keyring')).forgetTheft(directory)
    const removed = done.removed.length === 0 ? '' : ` Removed ${done.removed.map(describeAddition).join(', ')}.`
    const stolen = [theft.client, ...theft.otherClients].map(fromHex)
    await report(context, stolen, { client: theft.client, ...done }, `${removed} This keyring has new keys.`, [
      ...done.closed.map(
        (keyset) =>
          `Revoked ${describeKeyset(view.current.registry, keyset)}, which was made after the theft. Nobody can write under it until one of its readers rotates it.`,
      ),
      'Back up this keyring, and run `cipherlog kit create FILE` for each kit, because older copies lack its new keys. Restart the programs that use this folder.',
      ...(theft.otherClients.some((id) => isFromKit(view.current.registry, fromHex(id)))
        ? [
            'Replace each client whose secret or `client-NAME.keyring` was stolen too, because a kit does not list them.',
          ]
        : []),
      ...(nodes
        ? ['If the thief has the folder `nodes` too, give each node new keys: `cipherlog cluster replace N`.']
        : []),
    ])
  })
}

/** Gives the keyring its new keys, unless an earlier run has. @returns a context with its passphrase from now on. */
async function renewed(context: Context, client: Uint8Array, { newPassphraseFile: file }: ReplaceOptions) {
  const { openKeyringFile } = await import('@cipherlog/client')
  const { generatedPassphraseOf } = await import('@cipherlog/client/cluster-folder')
  const { pendingTheft, recordTheft, renewKeyring } = await import('@cipherlog/cluster/theft/own-keyring')
  const profile = await liveProfile(context)
  const { directory, keyringFile, token } = profile
  const variable = 'CIPHERLOG_NEW_PASSPHRASE'
  const isGiven = (file ?? context.env[variable]) !== undefined
  let asked: Promise<string> | undefined
  const ask = () =>
    (asked ??= readPassphrase(
      { ...context, file, option: '--new-passphrase-file', variable, what: 'The renewed keyring' },
      { confirm: true, question: 'New passphrase for the keyring: ' },
    ))
  const opening = async (passphrase: string) =>
    openKeyringFile(keyringFile, { passphrase, token }).then(() => passphrase)
  const present = await context
    .passphrase()
    .then(opening)
    .catch(async (error: unknown) => {
      // An interrupted run has changed the passphrase.
      if (!isGiven || errorCode(error) !== 'ERR_PASSPHRASE') throw error
      return opening(await ask())
    })
  const under = (passphrase: string): Context => ({ ...context, passphrase: () => Promise.resolve(passphrase) })
  const theft =
    (await pendingTheft(directory)) ?? (await withLog(under(present), (log) => recordTheft(directory, log, client)))
  const chosen = async () => (isGiven || (await generatedPassphraseOf(keyringFile)) === undefined ? ask() : undefined)
  const passphrase = await withLock(lockFile(context), () => renewKeyring(profile, theft, present, chosen))
  return { context: under(passphrase), theft }
}

const progressOf = ({ output }: Context) => ({
  onProgress: ({ step, done }: IndexProgress) => output.progress(`Rebuilding an index: ${done} ${step} …`),
})

const workOf = ({ rotated, indexes }: Pick<ReplacedClient, 'rotated' | 'indexes'>): string =>
  `Rotated ${counted(rotated.length, 'key')}${indexes.map(({ namespace, index }) => `, and the key of the index ${index} of ${namespace}`).join('')}.`

/** @throws CommandEnded with `--request`, because nothing is left to sign. */
async function report(
  context: Context,
  stolen: readonly Uint8Array[],
  { needsSignatures: _, ...result }: ReplacedClient & Readonly<Record<string, unknown>>,
  more: string,
  next: readonly string[],
): Promise<void> {
  const { output, requestFile } = context
  const { entriesOfTheft } = await import('@cipherlog/services/monitor/revocations')
  const read = async () => entriesOfTheft(await liveProfile(context), stolen, output)
  // Reading a long history takes time, so a person gets the next steps first.
  output.result(
    { ...result, timeline: output.json ? await read() : [] },
    `The stolen keys neither write nor open new values. ${workOf(result)}${more}`,
  )
  for (const step of next) output.note(step)
  output.note('Make a backup now, so that a restore keeps all this. Treat older values as read by the thief.')
  if (!output.json) for (const { says } of await read()) output.result(undefined, says)
  if (requestFile !== undefined) throw new CommandEnded()
}
