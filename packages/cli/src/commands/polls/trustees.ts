/** `cipherlog trustees`: several people make a key for polls, which none of them holds. */
import { readText, replaceContent, requireAbsent, writeNew } from '@cipherlog/common/files'
import { RefusedError, toHex } from '@cipherlog/core'
import type { TrusteesProgress } from '@cipherlog/operator'
import { integer } from '../../arguments/arguments.ts'
import { clientNamed } from '../../session/lookups.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import { withAnonymousClient, withLog, withOperator } from '../../session/session.ts'
import { table } from '../../terminal/table.ts'

interface BeginOptions {
  readonly threshold: number
  readonly of: string
  readonly label?: string
}

const about = `
The file passes among the trustees twice. In the first round each deals a part
of the key. In the second each checks all parts, saves its share in its keyring,
and signs. The file holds no secret. Back up the keyring afterwards: it has the
only copy of the share.
`

export function addTrustees(program: CliCommand): void {
  const trustees = program
    .command('trustees')
    .description('make a key for polls, which nobody holds')
    .addHelpText('after', about)

  trustees
    .command('begin')
    .description('write the file that the trustees pass on')
    .argument('<file>', 'a new file, such as board.key')
    .requiredOption('--of <clients>', 'the trustees: labels or ids of clients with reader keys, separated by commas')
    .requiredOption('--threshold <k>', 'how many of them open a poll together; more than half', integer(2, 16))
    .option('--label <text>', 'a public label of the keyset')
    .handle(async (context, file: string, { of, threshold, label }: BeginOptions) => {
      await requireAbsent(file)
      const ids: Uint8Array[] = []
      for (const name of of.split(',')) ids.push(await clientNamed(context, name.trim()))
      const { beginTrusteesKey } = await import('@cipherlog/operator')
      const progress = await withAnonymousClient(context, (log) =>
        beginTrusteesKey(log, { trustees: ids, threshold, label }),
      )
      await writeNew(file, `${progress.text}\n`)
      report(context, file, progress)
    })

  trustees
    .command('contribute')
    .description('deal your part of the key, or check all parts and sign')
    .argument('<file>', 'the file, which is changed in place')
    .handle(async (context, file: string) => {
      const text = await readText(file)
      const { contributeToTrusteesKey } = await import('@cipherlog/operator')
      const progress = await withLog(context, async (log) => {
        const shares = () => log.keyring.of('trusteeShare', log.cluster).length
        const before = shares()
        const progress = await contributeToTrusteesKey(log, text)
        if (shares() > before)
          context.output.warn(
            'Your keyring holds the only copy of your share, which no recovery kit covers. Back up the keyring now.',
          )
        return progress
      })
      await replaceContent(file, `${progress.text}\n`)
      report(context, file, progress)
    })

  trustees
    .command('register')
    .description('put the finished key on the log, as an operator')
    .argument('<file>', 'the file that all trustees have signed')
    .handle(async (context, file: string) => {
      const text = await readText(file)
      const { keyset, event } = await withOperator(context, (operator) =>
        operator.createTrusteesKeyset(text).catch((error: unknown) => {
          const { keyset } =
            error instanceof RefusedError && error.code === 'ERR_REGISTRY_KEY_STATE' ? error.details : {}
          if (keyset instanceof Uint8Array) return { keyset, event: undefined }
          throw error
        }),
      )
      const done =
        event === undefined
          ? `The keyset ${toHex(keyset)} is registered already.`
          : `Created the keyset ${toHex(keyset)} at leaf ${event.leaf}.`
      context.output.result({ keyset, ...event }, done)
      context.output.note(`Use it with \`cipherlog polls create NAME --keyset ${toHex(keyset)}\`.`)
    })
}

function report({ output }: Context, file: string, { text: _, ...progress }: TrusteesProgress): void {
  const { trustees, threshold } = progress
  const names = trustees.map(({ client, label }) => label ?? toHex(client))
  const rows = trustees.map(({ client, label, hasDealt, hasSigned }) => [
    label ?? '',
    toHex(client),
    hasSigned ? 'has signed' : hasDealt ? 'has dealt' : '',
  ])
  output.result(
    { file, ...progress },
    `${table(['trustee', 'client', 'state'], rows)}\nAny ${threshold} of them can open a poll, and together could open each ballot.`,
  )
  const step = trustees.every(({ hasDealt }) => hasDealt) ? 'hasSigned' : 'hasDealt'
  const waiting = names.filter((_name, i) => !trustees[i]![step])
  output.note(
    waiting.length === 0
      ? `The key is complete. An operator runs \`cipherlog trustees register ${file}\`.`
      : `Pass the file on to ${waiting.join(', ')}. Each in turn runs \`cipherlog trustees contribute ${file}\`.`,
  )
}
