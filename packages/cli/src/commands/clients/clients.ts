/** `cipherlog clients`: who may write, and who may read. */
import { toHex } from '@cipherlog/core'
import type { Grant } from '@cipherlog/format'
import type { Command } from 'commander'
import { contextOf, type Io } from '../../context.ts'
import { checkGrants, collectGrants, formatGrant } from '../../arguments/grants.ts'
import { withGuest, withOperator } from '../../session.ts'
import { table } from '../../terminal/table.ts'
import { addAddClient } from './add-client.ts'
import { addChangeKey } from './change-key.ts'
import { addRevokeClient } from './revoke-client.ts'
import { clientNamed } from '../../arguments/lookups.ts'

export function addClients(program: Command, io: Io): void {
  const clients = program.command('clients').description('who may write, and who may read')
  addAddClient(clients, io)

  clients
    .command('grant')
    .description('replace what a client may do')
    .argument('<client>', 'its id, or its label if no other client has it')
    .requiredOption('--grant <pattern[:operations]>', 'as for `clients add`; may be repeated', collectGrants)
    .action(async (name: string, { grant: grants }: { grant: Grant[] }, command: Command) => {
      const context = contextOf(command, io)
      const client = await clientNamed(context, name)
      await checkGrants(context, grants)
      const event = await withOperator(context, (operator) => operator.setGrants(client, grants))
      context.output.result(
        { client, grants, ...event },
        `From leaf ${event.leaf} on ${name} may do this only: ${grants.map(formatGrant).join('; ')}.`,
      )
    })

  addChangeKey(clients, io)
  addRevokeClient(clients, io)

  clients
    .command('list')
    .description('list all clients with their grants, and the namespaces that they open')
    .action(async (_options: unknown, command: Command) => {
      const context = contextOf(command, io)
      const { list, readers } = await withGuest(context, async ({ view }) => {
        const { namespacesOpenedBy, readersWithoutClient } = await import('../../arguments/opened-namespaces.ts')
        const { registry } = view.current
        const list = registry.clients().map(({ reader, ...client }) => ({
          ...client,
          opens: reader === undefined ? [] : namespacesOpenedBy(registry, reader),
        }))
        return { list, readers: readersWithoutClient(registry) }
      })
      const rows = list.map(({ id, label, grants, revoked, opens }) => [
        toHex(id),
        label ?? '',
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
