/** `cipherlog rules`: shows the log's rules, or raises them (docs/internals/architecture.md "Rules have a number"). */
import type { Command } from 'commander'
import { integer } from '../../arguments/arguments.ts'
import { contextOf, type Io } from '../../context.ts'
import { withGuest, withOperator } from '../../session.ts'
import { table } from '../../terminal/table.ts'

const news: readonly (readonly [rules: string, bring: string])[] = [
  ['1', 'namespaces of built-in state machines'],
  ['2', "namespaces of an application's own state machine"],
  ['3', 'idempotency keys; conditions and expiry of values; refunds; ordered namespaces; readers that come and go'],
  ['4', 'the erasure of a subject holds from its own position on'],
]

export function addRules(program: Command, io: Io): void {
  const rules = program.command('rules').description('the rules that the log follows')
  rules
    .command('show')
    .description('the rules in force, and what each version brings')
    .action(async (_options: unknown, command: Command) => {
      const context = contextOf(command, io)
      const { rulesVersionMax } = await import('@cipherlog/registry')
      const inForce = await withGuest(context, ({ view }) => Promise.resolve(view.current.registry.rulesVersion))
      const rows = news.map(([version, bring]) => [version, bring, Number(version) <= inForce ? 'in force' : ''])
      context.output.result({ rulesVersion: inForce, rulesVersionMax }, table(['rules', 'bring', ''], rows))
      if (inForce < rulesVersionMax)
        context.output.note(`Raise them once every replica is new: \`cipherlog cluster rules ${rulesVersionMax}\``)
    })

  rules
    .command('raise')
    .description('have the log follow newer rules, for ever; every replica must know them')
    .option('--to <version>', 'default: the newest that this software knows', integer(2, 0xffff))
    .action(async ({ to }: { readonly to?: number }, command: Command) => {
      const context = contextOf(command, io)
      const { rulesVersionMax } = await import('@cipherlog/registry')
      const rulesVersion = to ?? rulesVersionMax
      const event = await withOperator(context, (operator) => operator.submit({ type: 'setRules', rulesVersion }))
      context.output.result(
        { rulesVersion, ...event },
        `The log follows rules ${rulesVersion} from leaf ${event.leaf} on.`,
      )
    })
}
