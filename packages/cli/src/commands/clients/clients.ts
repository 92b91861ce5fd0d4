/** `cipherlog clients`: who may write, and who may read. */
import type { CliCommand } from '../../session/context.ts'
import { withLog, withOperator } from '../../session/session.ts'
import { addAddClient } from './add-client.ts'
import { addGrantClient } from './grant-client.ts'
import { addImportClients } from './import-clients.ts'
import { addReplaceClient } from './replace-client.ts'
import { addRevokeClient } from './revoke-client.ts'

export function addClients(program: CliCommand): void {
  const clients = program.command('clients').description('add and revoke clients, and set their grants')
  addAddClient(clients)
  addImportClients(clients)

  addGrantClient(clients)
  addChangeKey(clients)
  addRevokeClient(clients)
  addReplaceClient(clients)

  clients
    .command('list')
    .description('list the clients, their grants, the namespaces that they can decrypt, and where the two differ')
    .onClosedPipe('stop')
    .handle(async (context) => (await import('./list-clients.ts')).listClients(context))
}

const aboutChanging = `
No operator is needed, unless several operators must sign in your cluster; in
that case, add --request FILE. The client keeps its id, grants and open
sessions. Applications that use this directory pick up the new key by
themselves. Copies of the keyring on other machines cannot write until you
replace them.

Change the key periodically, or when someone may have seen it. This does not
help if someone has the whole keyring, because they can change the key too, and
have your decryption keys. In that case, an operator runs \`clients replace\`.
`

function addChangeKey(clients: CliCommand): void {
  clients
    .command('change-key')
    .description('rotate the signing key of this client')
    .addHelpText('after', aboutChanging)
    .handle(async (context) => {
      if (context.requestFile !== undefined) {
        await withOperator(context, async (operator, log) => {
          const { nextClientKey } = await import('@cipherlog/operator')
          const operation = await nextClientKey(log)
          if (operation !== undefined) await operator.submit(operation)
        })
      }
      const { client, event } = await withLog(context, async (log) => {
        const event = await log.changeKey({ onWarning: ({ message }) => context.output.warn(message) })
        return { client: log.identity!.client, event }
      })
      const since = event === undefined ? 'since an earlier call' : `from leaf ${event.leaf} on`
      context.output.result(
        { client, ...event },
        `The client signs with a new key ${since}. Replace copies of its keyring on other machines.`,
      )
    })
}
