/** `cipherlog cluster rules`: raises the rules of a log, once every node and the person who asks know what that means. */
import { RefusedError } from '@cipherlog/core'
import type { Command } from 'commander'
import { integer } from '../../arguments/arguments.ts'
import { readStatus, withAdmin, type ReplicaRow } from '../../cluster/members/replica-rows.ts'
import { confirm } from '../../terminal/confirm.ts'
import { contextOf, type Io } from '../../context.ts'
import { UsageError } from '../../exit-codes.ts'
import { withOperator } from '../../session.ts'

const aboutRules = `
Rules are only raised. Programs that do not know the new ones stop reading and writing until they are updated, and so do
auditors. \`cipherlog rules show\` says which rules are in force, and what each version brings.
`

export function addClusterRules(cluster: Command, io: Io): void {
  cluster
    .command('rules')
    .description('raise the rules that the log follows, for ever')
    .argument('<version>', 'such as 3', integer(2, 0xffff))
    .option('--yes', 'do not ask')
    .addHelpText('after', aboutRules)
    .action(async (rulesVersion: number, { yes = false }: { readonly yes?: boolean }, command: Command) => {
      const context = contextOf(command, io)
      const raised = await withOperator(context, async (operator, log) => {
        if (log.view.current.registry.rulesVersion >= rulesVersion) return undefined
        const { replicas } = await withAdmin(context, log, readStatus)
        requireKnown(replicas, rulesVersion)
        context.output.note(
          `All ${replicas.length} nodes know rules ${rulesVersion}. Clients and auditors of earlier versions that do not know them stop (ERR_KEY_UNPROVEN) until they are updated. This cannot be undone.`,
        )
        if (!yes && !(await confirm(context, `Raise the rules to ${rulesVersion}?`))) {
          throw new UsageError('The rules stay as they are. To raise them without a question, add --yes.')
        }
        return operator.submit({ type: 'setRules', rulesVersion })
      })
      context.output.result(
        { rulesVersion, raised: raised !== undefined, ...raised },
        raised === undefined
          ? `The log follows rules ${rulesVersion} or newer already.`
          : `The log follows rules ${rulesVersion} from leaf ${raised.leaf} on.`,
      )
    })
}

/** @throws RefusedError `ERR_RULES_UNSUPPORTED` that names the nodes to be updated or started. */
export function requireKnown(
  replicas: readonly Pick<ReplicaRow, 'peerId' | 'api' | 'rulesVersionMax' | 'own'>[],
  rulesVersion: number,
): void {
  const behind = replicas
    .map(({ peerId, api, rulesVersionMax, own }) => ({ peerId, api, knows: own?.rulesVersionMax ?? rulesVersionMax }))
    .filter(({ knows }) => knows < rulesVersion)
  if (behind.length === 0) return
  const names = behind.map(
    ({ peerId, api, knows }) => `${peerId} (${api}) ${knows === 0 ? 'has not said what it knows' : `knows ${knows}`}`,
  )
  throw new RefusedError(
    'ERR_RULES_UNSUPPORTED',
    `Not every node knows rules ${rulesVersion}: ${names.join(', ')}; update and start each of them first.`,
    { details: { rulesVersion, nodes: behind } },
  )
}
