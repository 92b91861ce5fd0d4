/** `cipherlog clients grant`: sets the grants of a client, and lets its keys follow them. */
import { UsageError } from '@cipherlog/common/exit-codes'
import type { Grant } from '@cipherlog/format'
import { formatGrantWithEnd } from '@cipherlog/format/grant-operations'
import { shownGrant, shownNames } from '@cipherlog/registry/statistics-names'
import { clientNamed } from '../../session/lookups.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import { changeAccess } from '../../session/session.ts'
import { withConsent, withWorkLeft } from '../../session/key-changes.ts'
import { collectGrants } from './grants.ts'

interface GrantOptions {
  readonly grant: readonly Grant[]
  readonly add?: boolean
  readonly read?: boolean
  readonly keepKeys?: boolean
  readonly yes?: true
}

const aboutGranting = `
Grants do not decide who can decrypt; keys do. If the client may no longer read
any namespace of a keyset, that key is rotated without it. It can still decrypt
what was written before.

With --read, the keys of the namespaces that the named grants allow it to read
are rotated so that it gets them through the log. A running service needs no
restart and no new secret. The command says whether older values need
\`cipherlog keys rewrap\`. If the command is interrupted, run it again.
`

export function addGrantClient(clients: CliCommand): void {
  clients
    .command('grant')
    .description('replace the grants of a client')
    .argument('<client>', "the client's id, or its label if that is unique")
    .requiredOption(
      '--grant <pattern[:operations]>',
      'what the client may do, such as orders:put,delete; may be repeated',
      collectGrants,
    )
    .option('--add', 'keep its present grants too')
    .option('--read', 'give it the keys of the namespaces that the named grants allow it to read')
    .option('--keep-keys', 'rotate no key, so that a suspended client can still decrypt')
    .option('--yes', 'give a key that opens further namespaces, and also take the keys for which it never had a grant')
    .addHelpText('after', aboutGranting)
    .handle(grant)
}

const namesIn = (keysets: readonly { readonly namespaces: readonly string[] }[]): string =>
  shownNames(keysets.flatMap(({ namespaces }) => namespaces))

async function grant(context: Context, name: string, options: GrantOptions): Promise<void> {
  const { output } = context
  const { grant: named, add = false, read = false, keepKeys = false, yes } = options
  if (read && !named.some(({ operations }) => operations.includes('read'))) {
    throw new UsageError('--read gives keys only where a grant includes read; write it like orders:put,read.')
  }
  const client = await clientNamed(context, name)
  const { done, left } = await changeAccess(context, async (operator, log) => {
    const { namespacesOf } = await import('@cipherlog/operator/kit')
    const takeKeys = keepKeys ? false : yes
    const changed = await withWorkLeft(
      withConsent(context, yes, (force) => operator.setGrants(client, named, { add, read, takeKeys, force })),
    )
    const rotated = changed.done.rotated.map(({ keyset }) => ({
      keyset,
      namespaces: namespacesOf(log.view.current.registry, keyset),
    }))
    return { ...changed, done: { client, ...changed.done, rotated } }
  })
  if (done.rotated.length > 0)
    output.note(`${name} still opens all that was written until now in ${namesIn(done.rotated)}.`)
  const lines = [
    `From leaf ${done.leaf} on ${name} may do this only: ${done.grants.map((each) => formatGrantWithEnd(shownGrant(each))).join('; ')}.`,
    ...(done.rotated.length === 0 ? [] : [`It opens no new value of ${namesIn(done.rotated)}.`]),
    ...(done.given.length === 0 ? [] : [`It opens new values of ${namesIn(done.given)}.`]),
    ...done.given.flatMap((each) => (each.opensOlder ? [`No older value of ${namesIn([each])} needs a rewrap.`] : [])),
  ]
  output.result(done, lines.join('\n'))
  if (left !== undefined) throw left
}
