/** `cipherlog clients`: who may write, and who may read. */
import { toHex } from '@cipherlog/core'
import type { Grant } from '@cipherlog/format'
import type { CliCommand } from '../../context.ts'
import { checkGrants, collectGrants, formatGrant, warnOfResets } from '../../arguments/grants.ts'
import { withAnonymousClient, withLog, withOperator } from '../../session.ts'
import { table } from '../../terminal/table.ts'
import { addAddClient } from './add-client.ts'
import { addImportClients } from './import-clients.ts'
import { addRevokeClient } from './revoke-client.ts'
import { clientNamed } from '../../arguments/lookups.ts'
import { onOneLine } from '../../terminal/format-value.ts'

export function addClients(program: CliCommand): void {
  const clients = program.command('clients').description('add and revoke clients, and set their grants')
  addAddClient(clients, clients.io)
  addImportClients(clients)

  clients
    .command('grant')
    .description('replace the grants of a client')
    .argument('<client>', "the client's id, or its label if that is unique")
    .requiredOption(
      '--grant <pattern[:operations]>',
      'what the client may do, such as orders:put,delete; may be repeated',
      collectGrants,
    )
    .handle(async (context, name: string, { grant: grants }: { grant: Grant[] }) => {
      const client = await clientNamed(context, name)
      await checkGrants(context, grants)
      await warnOfResets(context, grants)
      const event = await withOperator(context, (operator) => operator.setGrants(client, grants))
      context.output.result(
        { client, grants, ...event },
        `From leaf ${event.leaf} on ${name} may do this only: ${grants.map(formatGrant).join('; ')}.`,
      )
    })

  addChangeKey(clients)
  addRevokeClient(clients)

  clients
    .command('list')
    .description('list the clients, their grants and the namespaces that they can decrypt')
    .handle(async (context) => {
      const { list, readers } = await withAnonymousClient(context, async ({ view }) => {
        const { namespacesOpenedBy, readersWithoutClient } = await import('../../arguments/keysets.ts')
        const { registry } = view.current
        const list = registry.clients().map(({ reader, ...client }) => ({
          ...client,
          opens: reader === undefined ? [] : namespacesOpenedBy(registry, reader),
        }))
        return { list, readers: readersWithoutClient(registry) }
      })
      const rows = list.map(({ id, label, grants, revoked, opens }) => [
        toHex(id),
        onOneLine(label ?? ''),
        revoked === undefined ? 'active' : `revoked: ${revoked.reason}`,
        grants.map(formatGrant).join('; '),
        opens.join(', '),
      ])
      context.output.result(
        { clients: list, readersWithoutClient: readers },
        table(['client', 'label', 'state', 'grants', 'opens'], rows),
      )
      if (readers.length === 0) return
      const others = readers.map(({ reader, opens }) => [reader, opens.join(', ')])
      context.output.note(
        `${table(['reader without a client', 'opens'], others)}\nRevoking a client does not remove these readers. Remove one that you do not know with \`cipherlog keys rotate KEYSET --without READER --grace 0s\`.`,
      )
    })
}

const aboutChanging = `
No operator is needed, unless several operators must sign in your cluster; in
that case, add --request FILE. The client keeps its id, grants and open
sessions. Applications that use this directory pick up the new key by
themselves. Copies of the keyring on other machines cannot write until you
replace them.

Change the key periodically, or when someone may have seen it. This does not
help if someone has the whole keyring, because they can change the key too, and
have your decryption keys. In that case, have an operator revoke the client.
`

function addChangeKey(clients: CliCommand): void {
  clients
    .command('change-key')
    .description('rotate the signing key of this client')
    .addHelpText('after', aboutChanging)
    .handle(async (context) => {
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
      context.output.warn('This keyring holds the only copy of the new key. Back it up.')
      const since = event === undefined ? 'since an earlier call' : `from leaf ${event.leaf} on`
      context.output.result(
        { client, ...event },
        `The client signs with a new key ${since}. Replace copies of its keyring on other machines.`,
      )
    })
}
