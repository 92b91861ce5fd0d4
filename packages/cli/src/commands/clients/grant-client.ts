/** `cipherlog clients grant`: sets the grants of a client, and lets its keys follow them. */
import { exitCodes, UsageError } from '@cipherlog/common/exit-codes'
import { equalBytes } from '@cipherlog/core'
import type { Grant } from '@cipherlog/format'
import { formatGrant } from '@cipherlog/format/grant-operations'
import { shownGrant, shownNames } from '@cipherlog/registry/statistics-names'
import { clientNamed } from '../../session/lookups.ts'
import { CommandEnded, type CliCommand, type Context } from '../../session/context.ts'
import { changeAccess } from '../../session/session.ts'
import { confirm } from '../../session/confirm.ts'
import { checkGrants, collectGrants } from './grants.ts'

interface GrantOptions {
  readonly grant: readonly Grant[]
  readonly add?: boolean
  readonly read?: boolean
  readonly yes?: boolean
}

const aboutGranting = `
Grants do not decide who can decrypt; keys do. If the client may no longer read
any namespace of a keyset, that key is rotated without it, with --yes or if you
confirm. It can still decrypt what was written before.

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
    .option('--yes', 'do not ask before keys are taken away, or before a key is given that opens further namespaces')
    .addHelpText('after', aboutGranting)
    .handle(grant)
}

const namesIn = (keysets: readonly { readonly namespaces: readonly string[] }[]): string =>
  shownNames(keysets.flatMap(({ namespaces }) => namespaces))

async function grant(context: Context, name: string, options: GrantOptions): Promise<void> {
  const { output } = context
  const { grant: named, add = false, read = false, yes = false } = options
  if (read && !named.some(({ operations }) => operations.includes('read'))) {
    throw new UsageError('--read gives keys only where a grant includes read; write it like orders:put,read.')
  }
  const client = await clientNamed(context, name)
  await checkGrants(context, named)
  const { lacking, ...done } = await changeAccess(context, async (operator, log) => {
    const { KeyChange } = await import('@cipherlog/client/access')
    const { surplus, openedBeyond } = new KeyChange(log, { client, named, add, read })
    const beyond = shownNames(openedBeyond)
    if (beyond !== '' && !yes && !(await confirm(context, `The key also opens ${beyond}. Give it to ${name}?`))) {
      throw new UsageError(
        `That key also opens ${beyond}, which ${name} may not read. Nothing was changed. Grant read there too, or accept it with --yes.`,
      )
    }
    const names = namesIn(surplus)
    if (surplus.length > 0) output.note(`${name} still opens all that was written until now in ${names}.`)
    const takeKeys = yes || (surplus.length > 0 && (await confirm(context, `Replace the keys of ${names}?`)))
    const changed = await operator.setGrants(client, named, { add, read, takeKeys, force: yes || beyond !== '' })
    const rotated = surplus.filter(({ keyset }) => changed.rotated.some((each) => equalBytes(each.keyset, keyset)))
    return { client, ...changed, rotated }
  })
  const lines = [
    `From leaf ${done.leaf} on ${name} may do this only: ${done.grants.map((each) => formatGrant(shownGrant(each))).join('; ')}.`,
    ...(done.rotated.length === 0 ? [] : [`It opens no new value of ${namesIn(done.rotated)}.`]),
    ...(done.given.length === 0 ? [] : [`It opens new values of ${namesIn(done.given)}.`]),
    ...done.given.flatMap((each) => (each.opensOlder ? [`No older value of ${namesIn([each])} needs a rewrap.`] : [])),
  ]
  output.result(done, lines.join('\n'))
  if (lacking.length === 0) return
  output.warn(`The grants are changed, but ${name} keeps a key that this keyring cannot take away.`)
  throw new CommandEnded(exitCodes.refused)
}
