/** `cipherlog cluster rules`: shows or raises the version of the rules that the log follows. */
import type { Cipherlog } from '@cipherlog/client'
import { readStatus, requireKnown } from '@cipherlog/cluster/members/replica-rows'
import { UsageError } from '@cipherlog/common/exit-codes'
import { integer } from '../../arguments/arguments.ts'
import { withAdmin } from '../../session/admin-session.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import { withAnonymousClient, withOperator } from '../../session/session.ts'
import { confirm } from '../../session/confirm.ts'
import { table } from '../../terminal/table.ts'

const features: readonly (readonly [rules: string, adds: string])[] = [
  ['1', 'namespaces of built-in state machines'],
  ['2', "namespaces of an application's own state machine"],
  ['3', 'idempotency keys; conditions and expiry of values; refunds; ordered namespaces; adding and removing readers'],
  ['4', 'transactions; files; polls; your own circuits; counters without a ceremony'],
  ['5', 'indexes; replicated machines; idempotency keys that hold across groups; namespaces without deletion'],
  ['6', 'logs whose ends operators have signed in a rescue; only a rescue leads to these rules'],
  ['7', 'erasing a whole partition, which every grant of erase then allows'],
  ['8', 'puts keep subjects and expiry; rejected writes are not kept; permanent and numbered logs; `by` and `reason`'],
]

const aboutRules = `
The rules decide which commands the log accepts. They can be raised, but never
lowered. Clients and auditors that do not know the new rules stop working until
they are updated.
`

export function addClusterRules(cluster: CliCommand): void {
  cluster
    .command('rules')
    .description('show the version of the rules, or raise it permanently')
    .argument('[version]', 'the version to raise the rules to; every node must support it', integer(2, 0xffff))
    .option('--yes', 'do not ask for confirmation')
    .addHelpText('after', aboutRules)
    .onClosedPipe('finish')
    .handle(async (context, version: number | undefined, { yes = false }: { readonly yes?: boolean }) => {
      if (version === undefined) return showRules(context)
      const raised = await withOperator(context, async (operator, log, warn) => {
        if (log.view.current.registry.rulesVersion >= version) return undefined
        const { logTimeOf, widenedByRules } = await import('@cipherlog/operator/access')
        for (const warning of widenedByRules(log.view.current.registry, version, logTimeOf(log))) warn(warning)
        await confirmRaise(context, log, version, yes)
        return operator.submit({ type: 'setRules', rulesVersion: version })
      })
      context.output.result(
        { rulesVersion: version, raised: raised !== undefined, ...raised },
        raised === undefined
          ? `The log follows rules ${version} or newer already.`
          : `The log follows rules ${version} from leaf ${raised.leaf} on.`,
      )
      const { declarationsSince } = await import('@cipherlog/registry')
      if (raised !== undefined && version >= declarationsSince)
        context.output.note(
          'Now run `cipherlog apply` for each schema, so that the log knows its subjects, partitions and expiry.',
        )
    })
}

async function showRules(context: Context): Promise<void> {
  const { rulesVersionMax, writesSince } = await import('@cipherlog/registry')
  const current = await withAnonymousClient(context, ({ view }) => Promise.resolve(view.current.registry.rulesVersion))
  const rows = features.map(([version, adds]) => [version, adds, Number(version) <= current ? 'active' : ''])
  context.output.result({ rulesVersion: current, rulesVersionMax }, table(['rules', 'adds', ''], rows))
  if (current < writesSince)
    context.output.note(
      `Under these rules, this release reads but does not write. Raise them: \`cipherlog cluster rules ${writesSince}\``,
    )
  else if (current < rulesVersionMax)
    context.output.note(`Raise them once every replica is updated: \`cipherlog cluster rules ${rulesVersionMax}\``)
}

async function confirmRaise(context: Context, log: Cipherlog, rulesVersion: number, yes: boolean): Promise<void> {
  const { rescueRules, rulesVersionMax } = await import('@cipherlog/registry')
  if (rulesVersion === rescueRules)
    throw new UsageError(`Only a rescue leads to rules ${rescueRules}; name rules ${rulesVersionMax}.`)
  const { replicas } = await withAdmin(context, log, readStatus)
  requireKnown(replicas, rulesVersion)
  context.output.note(
    `Every node knows rules ${rulesVersion}. First upgrade every client, agent, continuous backup and auditor, and whoever verifies your receipts or exports, because older ones then stop. This cannot be undone.`,
  )
  if (!yes && !(await confirm(context, `Raise the rules to ${rulesVersion}?`))) {
    throw new UsageError('The rules stay as they are. To raise them without a question, add --yes.')
  }
}
