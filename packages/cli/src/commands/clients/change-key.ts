/** `cipherlog clients change-key`: this client signs with a new key. */
import type { Command } from 'commander'
import { contextOf, type Io } from '../../context.ts'
import { withLog, withOperator } from '../../session.ts'

const aboutChanging = `
No operator is needed, unless several operators have to sign in your cluster: then write down with --request what they sign.
Id, grants and open sessions stay. Programs that use this folder go on by themselves. Copies of the keyring on other machines
stop writing until they are replaced by the new one.

Do this from time to time, or when somebody has seen the old key. It does not help if somebody has the whole keyring: that
one can change the key as well, and has the keys with which you read. Then have an operator revoke the client.
`

export function addChangeKey(clients: Command, io: Io): void {
  clients
    .command('change-key')
    .description('replace the key with which this client signs')
    .addHelpText('after', aboutChanging)
    .action(async (_options: unknown, command: Command) => {
      const context = contextOf(command, io)
      if (context.requestFile !== undefined) {
        await withOperator(context, async (operator, log) => {
          const { nextClientKey } = await import('@cipherlog/client/operator')
          const operation = await nextClientKey(log)
          if (operation !== undefined) await operator.submit(operation)
        })
      }
      const { client, event } = await withLog(context, async (log) => {
        const event = await log.changeKey()
        return { client: log.identity!.client, event }
      })
      const since = event === undefined ? 'since an earlier call' : `from leaf ${event.leaf} on`
      context.output.result(
        { client, ...event },
        `The client signs with a new key ${since}. Replace copies of its keyring on other machines.`,
      )
    })
}
