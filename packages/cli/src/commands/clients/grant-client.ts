/** `cipherlog clients grant`: sets the grants of a client, and lets its keys follow them. */
import { encode, toHex } from '@cipherlog/core'
import { grant as grantCodec, type Grant } from '@cipherlog/format'
import { checkGrants, collectGrants, formatGrant, warnOfIndexes, warnOfResets } from '../../arguments/grants.ts'
import { clientNamed } from '../../arguments/lookups.ts'
import { CommandEnded, type CliCommand, type Context } from '../../context.ts'
import { exitCodes, UsageError } from '../../exit-codes.ts'
import { changeAccess } from '../../session.ts'
import { confirm } from '../../terminal/confirm.ts'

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

async function grant(context: Context, name: string, options: GrantOptions): Promise<void> {
  const { output } = context
  const { grant: named, add = false, read = false, yes = false } = options
  if (read && !named.some(({ operations }) => operations.includes('read'))) {
    throw new UsageError('--read gives keys only where a grant includes read; write it like orders:put,read.')
  }
  const client = await clientNamed(context, name)
  await checkGrants(context, named)
  await warnOfResets(context, named)
  const { left, ...done } = await changeAccess(context, async (operator, log) => {
    const { KeyChange } = await import('./key-change.ts')
    const { warnOfEarlierRotations } = await import('./opened-keysets.ts')
    warnOfEarlierRotations(context, log, client)
    const grantsNow = () => (add ? joined(log.view.current.registry.client(client)?.grants ?? [], named) : [...named])
    let grants = grantsNow()
    const change = new KeyChange(log, { client, name, grants, named, read })
    const beyond = change.openedBeyond.join(', ')
    if (beyond !== '' && !yes && !(await confirm(context, `The key also opens ${beyond}. Give it to ${name}?`))) {
      throw new UsageError(
        `That key also opens ${beyond}, which ${name} may not read. Nothing was changed. Grant read there too, or accept it with --yes.`,
      )
    }
    await warnOfIndexes(context, grants, change.remedyForWriter, (namespace) => change.willRead(namespace))
    for (const warning of change.warnings) output.warn(warning)
    // An event that comes first may take a grant away, which this one must not give back.
    const event = await operator.submit(() =>
      Promise.resolve({ type: 'setGrants', client, grants: (grants = grantsNow()) }),
    )
    const { surplus } = change
    const names = surplus.flatMap(({ namespaces }) => namespaces).join(', ')
    if (surplus.length > 0) output.note(`${name} still opens all that was written until now in ${names}.`)
    const replaces = surplus.length > 0 && (yes || (await confirm(context, `Replace the keys of ${names}?`)))
    const rotated = replaces ? await change.takeKeys(operator) : []
    const given = await change.giveKeys(operator)
    for (const { advice } of given) if (advice !== undefined) output.warn(advice)
    return { client, grants, ...event, rotated, given, left: replaces ? surplus.length - rotated.length : 0 }
  })
  const namesIn = (keysets: typeof done.rotated) => keysets.flatMap(({ namespaces }) => namespaces).join(', ')
  const lines = [
    `From leaf ${done.leaf} on ${name} may do this only: ${done.grants.map(formatGrant).join('; ')}.`,
    ...(done.rotated.length === 0 ? [] : [`It opens no new value of ${namesIn(done.rotated)}.`]),
    ...(done.given.length === 0 ? [] : [`It opens new values of ${namesIn(done.given)}.`]),
    ...done.given.flatMap((each) =>
      each.advice === undefined ? [`No older value of ${namesIn([each])} needs a rewrap.`] : [],
    ),
  ]
  output.result({ ...done, given: done.given.map(({ advice: _, ...rest }) => rest) }, lines.join('\n'))
  if (left === 0) return
  output.warn(`The grants are changed, but ${name} keeps a key that this keyring cannot take away.`)
  throw new CommandEnded(exitCodes.refused)
}

function joined(present: readonly Grant[], others: readonly Grant[]): Grant[] {
  return [...new Map([...present, ...others].map((each) => [toHex(encode(grantCodec, each)), each])).values()]
}
