/** `cipherlog operators`: changes who may sign key events, and collects signatures from several machines. */
import type { Keyring } from '@cipherlog/client'
import { readProfile } from '@cipherlog/client/profile'
import { UsageError } from '@cipherlog/common/exit-codes'
import { readText, replaceContent, readTrustPolicy } from '@cipherlog/common/files'
import { toJson } from '@cipherlog/common/printable-json'
import { formatDuration, parseLongDuration } from '@cipherlog/common/units'
import { equalBytes, toHex } from '@cipherlog/core'
import { withLock } from '@cipherlog/core/lock'
import type { NewOperatorsOptions } from '@cipherlog/operator'
import { collect, hexBytes, integer } from '../../arguments/arguments.ts'
import { confirm } from '../../session/confirm.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import { withWorkLeft } from '../../session/key-changes.ts'
import { changeAccess, lockFile, withAnonymousClient } from '../../session/session.ts'
import { table } from '../../terminal/table.ts'

const aboutChanging = `
To add an operator:

  1. The new operator:  cipherlog operators key   (prints a line without secrets)
  2. You:               cipherlog operators change --add LINE --threshold 2

If several operators must sign, add --request FILE. Each of them runs
\`cipherlog operators sign FILE\` on the machine that has their key, which needs
no network. Then anyone runs \`cipherlog operators submit\` with all copies of the
file.
`
const aboutRecovery = `
Holders of recovery keys run this when the operators have lost their keys. The
first run announces the new operators. Run the same command again after the
recovery delay. Until then, the current operators can veto the change with
\`cipherlog operators refuse\`.
`

interface ChangeOptions {
  readonly add: readonly string[]
  readonly remove: readonly string[]
  readonly threshold?: number | undefined
  readonly recoveryKey: readonly string[]
  readonly recoveryThreshold?: number
  readonly recoveryDelay: string
}

export function addOperators(program: CliCommand): void {
  const operators = program.command('operators').description('manage the operators who sign administrative changes')

  operators
    .command('list')
    .description('list the keys of the operators and of the recovery set')
    .onClosedPipe('stop')
    .handle(list)

  operators
    .command('key')
    .description('create a key for becoming an operator or a recovery key holder')
    .handle(async (context) => {
      const { requestToOperate } = await import('@cipherlog/operator')
      const line = await withKeyring(context, async (keyring, cluster) => {
        const made = requestToOperate(keyring, cluster)
        await keyring.save()
        return made
      })
      context.output.warn(
        'Your keyring holds the only copy of this key. Back it up, or run `cipherlog kit create FILE` once you are an operator.',
      )
      context.output.result({ request: line }, line)
      context.output.note('Send this line to an operator. It holds no secret; the key is in your keyring.')
    })

  withChange(operators.command('change').description('add or remove operators, or set how many must sign'))
    .option('--recovery-key <line>', 'a recovery key, as `operators key` prints it; may be repeated', collect, [])
    .option('--recovery-threshold <number>', 'how many recovery keys must sign; default: all', integer(1, 16))
    .option('--recovery-delay <duration>', 'how long operators can refuse a recovery', '7d')
    .option('--keep-kit', 'do not revoke the recovery kit of a removed key, because you only replace your own key')
    .addHelpText('after', aboutChanging)
    .handle(async (context, options: ChangeOptions & { readonly keepKit?: true }) => {
      const change = changeOf(options)
      const { done, left } = await changeAccess(context, (operator) =>
        withWorkLeft(operator.setOperators(change, { keepKit: options.keepKit })),
      )
      const kits = done.revokedKits.map((kit) => ` The recovery kit ${toHex(kit)} is revoked.`)
      context.output.result(done, `The new operators sign from leaf ${done.leaf} on.${kits.join('')}`)
      if (left !== undefined) throw left
    })

  withChange(operators.command('recover').description('replace operators who have lost their keys'))
    .addHelpText('after', aboutRecovery)
    .handle(async (context, { add, remove, threshold }: ChangeOptions) => {
      const change = changeOf({ add, remove, threshold, recoveryKey: [], recoveryDelay: '7d' })
      const { event, announcedUntil } = await changeAccess(
        context,
        (operator) => operator.recoverOperators(change),
        'recovery',
      )
      const until = announcedUntil === undefined ? undefined : new Date(announcedUntil).toISOString()
      context.output.result(
        { ...event, announcedUntil: until },
        until === undefined
          ? `The new operators sign from leaf ${event.leaf} on.`
          : `The new operators are announced. Run the same command again after ${until}, unless the current ones refuse.`,
      )
    })

  operators
    .command('refuse')
    .description('veto a recovery that has been announced')
    .requiredOption('--reason <text>', 'the reason, which is public and permanent')
    .handle(async (context, { reason }: { readonly reason: string }) => {
      const event = await changeAccess(context, (operator) => operator.refuseOperators(reason))
      context.output.result(event, 'Refused. The current operators stay.')
    })

  operators
    .command('sign')
    .description('review a request and sign it; works offline')
    .argument('<file>', 'the file that a command with --request wrote')
    .option('--yes', 'do not ask for confirmation')
    .handle(async (context, file: string, { yes = false }: { readonly yes?: boolean }) => sign(context, file, yes))

  operators
    .command('submit')
    .description('submit a request that enough operators have signed')
    .argument('<file...>', 'the request, with all copies that operators have signed')
    .handle(async (context, files: readonly string[]) => {
      const requests = await Promise.all(files.map((file) => readText(file)))
      const { before, events } = await changeAccess(context, async (operator, { view }) => ({
        before: view.current.registry.head.number,
        events: await operator.submitSigned(requests),
      }))
      const [last] = events.slice(-1)
      const count = events.length === 1 ? '1 event' : `${events.length} events`
      const text =
        last!.number > before
          ? `Done: ${count}, effective from leaf ${last!.leaf} on.`
          : `Nothing was changed: the request was applied earlier, at leaf ${last!.leaf}. Later events may have undone it.`
      context.output.result({ events }, text)
    })
}

function withChange(command: CliCommand): CliCommand {
  return command
    .option('--add <line>', 'a new operator, as `operators key` prints it; may be repeated', collect, [])
    .option('--remove <key>', 'an operator who leaves, by the key in `operators list`; may be repeated', collect, [])
    .option('--threshold <number>', 'how many operators must sign; default: unchanged', integer(1, 16))
}

function changeOf(options: ChangeOptions): NewOperatorsOptions {
  const { add, remove, threshold, recoveryKey: keys, recoveryThreshold, recoveryDelay } = options
  if (add.length + remove.length + keys.length === 0 && threshold === undefined) {
    throw new UsageError('Nothing would change. Name operators with --add or --remove, or a --threshold.')
  }
  const recovery =
    keys.length === 0
      ? undefined
      : { threshold: recoveryThreshold ?? keys.length, delayMs: parseLongDuration(recoveryDelay), keys }
  return {
    add,
    remove: remove.map((key) => hexBytes(key, 32, 'The key of an operator')),
    threshold,
    ...(recovery === undefined ? {} : { recovery }),
  }
}

async function list(context: Context): Promise<void> {
  const { quorum, recovery, announced } = await withAnonymousClient(context, ({ view }) =>
    Promise.resolve(view.current.registry.operatorSet),
  )
  const rows = [
    ...quorum.keys.map((key) => ['operator', toHex(key)]),
    ...(recovery?.keys.keys ?? []).map((key) => ['recovery', toHex(key)]),
    ...(announced?.operation.operators.keys ?? [])
      .filter((key) => !quorum.keys.some((other) => equalBytes(key, other)))
      .map((key) => ['announced', toHex(key)]),
  ]
  context.output.result({ operators: quorum, recovery, announced: announced?.operation }, table(['', 'key'], rows))
  const sentences = [
    `${quorum.threshold} of ${quorum.keys.length} operators must sign.`,
    recovery === undefined
      ? 'There is no recovery set: if too many operators lose their keys, nobody can replace them.'
      : `${recovery.keys.threshold} of ${recovery.keys.keys.length} recovery keys can replace them, ${formatDuration(recovery.delayMs)} after they have announced it.`,
  ]
  context.output.note(sentences.join(' '))
}

async function sign(context: Context, file: string, yes: boolean): Promise<void> {
  const { openSigningRequest, signRequest } = await import('@cipherlog/operator')
  const text = await readText(file)
  const { name, events } = openSigningRequest(text)
  const until = new Date(Math.min(...events.map(({ notAfter }) => notAfter))).toISOString()
  context.output.note(`For ${name}, until ${until}:`)
  for (const { number, operation } of events) context.output.note(`  ${number}. ${shortened(toJson(operation))}`)
  if (!yes && !(await confirm(context, 'Sign this?'))) {
    throw new UsageError('Nothing was signed. To sign without a question, add --yes.')
  }
  const signed = await withKeyring(context, (keyring) => Promise.resolve(signRequest(text, keyring)))
  await replaceContent(file, signed)
  const { signed: count, threshold } = openSigningRequest(signed)
  const next = count < threshold ? 'more operators must sign it, or copies of it' : 'run `cipherlog operators submit`'
  context.output.result({ signed: count, threshold }, `${file} has ${count} of ${threshold} signatures; ${next}.`)
}

/** Keys and ciphertexts are long, and nobody compares them by eye. */
function shortened(json: string): string {
  return json.replaceAll(/[0-9a-f]{65,}/g, (hex) => `${hex.slice(0, 16)}…`)
}

/** Opens the keyring without a connection. */
async function withKeyring<T>(
  context: Context,
  use: (keyring: Keyring, cluster: Uint8Array) => Promise<T>,
): Promise<T> {
  const { keyringFile, trustPolicyFile, token } = await readProfile(context.directory)
  const passphrase = await context.passphrase()
  const { openKeyringFile } = await import('@cipherlog/client')
  return withLock(lockFile(context), async () => {
    const { cluster } = await readTrustPolicy(trustPolicyFile)
    return use(await openKeyringFile(keyringFile, { passphrase, token }), cluster)
  })
}
