/** `cipherlog clients list`: the clients with their grants, and who can open new values. */
import { accessWarnings } from '@cipherlog/cluster/doctor/access-findings'
import { toHex } from '@cipherlog/core'
import { formatGrantWithEnd } from '@cipherlog/format/grant-operations'
import { logTimeOf } from '@cipherlog/operator/access'
import { accessOf, describeReason, differencesOf, type Opener } from '@cipherlog/registry/access'
import { shownGrant, shownNames } from '@cipherlog/registry/statistics-names'
import type { Context } from '../../session/context.ts'
import { withAnonymousClient } from '../../session/session.ts'
import { onOneLine } from '../../terminal/format-value.ts'
import { table } from '../../terminal/table.ts'

interface Opened {
  readonly namespace: string
  readonly opener: Opener
}

export async function listClients(context: Context): Promise<void> {
  const { output } = context
  const [registry, logTime] = await withAnonymousClient(context, (log) =>
    Promise.resolve([log.view.current.registry, logTimeOf(log)] as const),
  )
  const access = accessOf(registry, logTime)
  // Programs get the namespaces of a client in the order of their keysets.
  const byKeyset = Map.groupBy(access, ({ keyset }) => toHex(keyset))
  const all = registry
    .keysets()
    .flatMap(({ id }) => byKeyset.get(toHex(id)) ?? [])
    .flatMap(({ namespace, openers }) => openers.map((opener): Opened => ({ namespace, opener })))
  const byClient = Map.groupBy(all, ({ opener }) => opener.client)
  const strangers = [...Map.groupBy(byClient.get(undefined) ?? [], ({ opener }) => opener.reader)]
  const clients = registry.clients()
  const rows = clients.map((client) => [
    toHex(client.id),
    onOneLine(client.label ?? ''),
    client.revoked === undefined ? 'active' : `revoked: ${client.revoked.reason}`,
    client.grants.map((grant) => formatGrantWithEnd(shownGrant(grant, registry))).join('; '),
    describe(byClient.get(client)),
  ])
  output.result(
    {
      clients: clients.map((client) => ({ ...client, reader: undefined, opens: namesOf(byClient.get(client)) })),
      readersWithoutClient: strangers.map(([reader, opened]) => ({ reader, opens: namesOf(opened) })),
      access: access.map(({ openers, ...rest }) => ({ ...rest, openers: openers.map(forPrograms) })),
      differences: differencesOf(registry, logTime),
    },
    table(['client', 'label', 'state', 'grants', 'opens'], rows),
  )
  const others = strangers.map(([reader, opened]) => [reader, shownNames(namesOf(opened))])
  if (others.length > 0) output.note(table(['reader without a client', 'opens'], others))
  if (!output.json) for (const warning of accessWarnings(registry, logTime)) output.warn(warning)
}

const namesOf = (opened: readonly Opened[] = []): string[] => opened.map(({ namespace }) => namespace)

/** Such as `orders, notes (reader); audit (shared keyset, no grant)`. */
function describe(opened: readonly Opened[] = []): string {
  const byReason = Map.groupBy(opened, ({ opener }) => describeReason(opener))
  return [...byReason].map(([reason, each]) => `${shownNames(namesOf(each))} (${reason})`).join('; ')
}

function forPrograms({ client, graceUntilMax, ...rest }: Opener): object {
  const until = graceUntilMax === undefined ? undefined : new Date(graceUntilMax)
  return { client: client?.id, label: client?.label, ...rest, graceUntilMax: until }
}
