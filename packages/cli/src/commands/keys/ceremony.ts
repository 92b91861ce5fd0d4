/**
 * `cipherlog ceremony`: people make proving keys together that none of them can forge proofs with, and a production cluster
 * accepts them. Only `register` needs a cluster.
 */
import type * as Prover from '@cipherlog/prover'
import type { CeremonyState } from '@cipherlog/prover'
import { CipherlogError, equalBytes, errorCode, toHex } from '@cipherlog/core'
import { hexBytes, integer } from '../../arguments/arguments.ts'
import { CeremonyRecord, contributionsOf } from './ceremony-record.ts'
import type { CliCommand, Context } from '../../context.ts'
import { asUsageError, UsageError } from '../../exit-codes.ts'
import { readBytes, replaceContent, requireWritable } from '../../files.ts'
import { withOperator } from '../../session.ts'
import { table } from '../../terminal/table.ts'

const aboutCeremony = `
Several people contribute in turn, each on their own machine. No network is
needed, so the file can be sent by email. A contribution takes some minutes.

Proofs can be forged only if every participant kept their secret. Each person
therefore publishes the hashes of their contribution, and checks that
\`cipherlog ceremony verify\` lists them. Anyone can run that at any time.

Your own hashes are recorded in FILE.hashes, and a file in which your
contribution was replaced is refused. Do not pass that record on, and do not
work in a folder that the others can write to.
`
/** Time for a replica to apply the event that names the file. */
const registeredMsMax = 15_000

interface HashOptions {
  readonly hash?: readonly Uint8Array[]
}

interface ContributeOptions extends HashOptions {
  readonly name: string
  readonly entropy?: string
}

export function addCeremony(program: CliCommand): void {
  const ceremony = program
    .command('ceremony')
    .description('create the proving keys for production counters')
    .addHelpText('after', aboutCeremony)

  withName(ceremony.command('begin').description('begin a ceremony, and contribute first'))
    .argument('<file>', 'a new file, which is passed from one person to the next')
    .option('--people <number>', 'the number of participants', integer(2, 32), 2)
    .handle(async (context, file: string, options: ContributeOptions & { readonly people: number }) => {
      await requireWritable(file)
      const prover = await loadProver()
      const first = await prover.beginCeremony(options.people, { circuits: await prover.ceremonyCircuits() })
      await contribute(context, file, first, new CeremonyRecord(file), options)
    })

  withHash(withName(ceremony.command('contribute').description('contribute fresh secrets, which are then discarded')))
    .argument('<file>', 'the ceremony file, which is updated in place')
    .handle(async (context, file: string, options: ContributeOptions) => {
      const { ceremonyBytesMax } = await loadProver()
      await contribute(context, file, await readBytes(file, ceremonyBytesMax), await CeremonyRecord.open(file), options)
    })

  withHash(ceremony.command('verify'))
    .description('verify a complete ceremony, and list the contributions')
    .argument('<file>', 'a complete ceremony')
    .handle(async (context, file: string, options: HashOptions) => {
      const { result } = await verified(context, file, options)
      context.output.result(result, tableOf(result))
      context.output.note(
        `The ceremony is valid. Its hash is ${toHex(result.sha256)}. The keys are safe if at least one of these people has discarded their secret and finds both of their hashes here.`,
      )
    })

  withHash(ceremony.command('register'))
    .description('register the keys permanently and send them to the nodes; needs an operator')
    .argument('<file>', 'a complete ceremony')
    .handle(register)
}

function withName(command: CliCommand): CliCommand {
  return command
    .requiredOption('--name <name>', 'your name, always written the same way; public')
    .option('--entropy <file>', 'additional randomness, such as dice rolls')
}

function withHash(command: CliCommand): CliCommand {
  return command.option(
    '--hash <hex>',
    'the hash of a contribution that the file must have, if it is not in FILE.hashes; may be repeated',
    (hex: string, before: readonly Uint8Array[] = []) => [...before, hexBytes(hex, 32, '--hash')],
  )
}

async function contribute(
  context: Context,
  file: string,
  content: Uint8Array,
  record: CeremonyRecord,
  { name, entropy, hash = [] }: ContributeOptions,
): Promise<void> {
  const { output } = context
  const prover = await loadProver()
  const circuits = await prover.ceremonyCircuits()
  const before = hashesOf(prover.ceremonyState(content, circuits), name)
  const state = await prover
    .contribute(content, {
      circuits,
      name,
      onProgress: progressOf(context),
      ownHashes: [...record.hashesOf(name), ...hash],
      save: async (next) => {
        await record.add(prover.ceremonyState(next, circuits), name)
        await replaceContent(file, next)
      },
      ...(entropy === undefined ? {} : { entropy: await readBytes(entropy, 1_048_576) }),
    })
    .catch((error: unknown) => {
      throw asUsageError(error)
    })
  const added = hashesOf(state, name).filter(([part]) => !before.some(([known]) => known === part))
  output.result({ file, ...state, added: Object.fromEntries(added) }, table(['part', 'hash'], added))
  output.note(
    `Publish these hashes: they are lasting proof that you took part. Keep ${record.path}, and do not pass it on.`,
  )
  output.note(
    state.isComplete
      ? `The ceremony is complete. An operator runs \`cipherlog ceremony register ${file}\`.`
      : `Pass ${file} on: ${prover.waitingFor(state)}.`,
  )
}

function hashesOf(state: CeremonyState, name: string): [part: string, hash: string][] {
  return contributionsOf(state)
    .filter((contribution) => contribution.name === name)
    .map(({ part, hash }) => [part, hash])
}

function tableOf(state: CeremonyState): string {
  const rows = contributionsOf(state).map(({ part, name, hash }) => [part, name, hash])
  return table(['part', 'by', 'hash'], rows)
}

async function register(context: Context, file: string, options: HashOptions): Promise<void> {
  const { output } = context
  const { content, result } = await verified(context, file, options)
  const { sha256 } = result
  output.note(tableOf(result))
  const { giveCeremonyFile } = await import('@cipherlog/client/ceremony')
  const { event, missing } = await withOperator(context, async (operator, log) => {
    const { registry } = log.view.current
    const added = result.circuits.filter(({ id }) => registry.circuit(id) === undefined)
    const other = result.circuits.find(({ id }) => {
      const accepted = registry.circuit(id)
      return accepted !== undefined && (accepted.ceremony === undefined || !equalBytes(accepted.ceremony, sha256))
    })
    if (other !== undefined) {
      throw new UsageError(
        registry.circuit(other.id)!.ceremony === undefined
          ? 'This cluster has development keys, which cannot be replaced. A ceremony is for a cluster of `cipherlog init --mode production`.'
          : `This cluster accepts the keys of another ceremony for ${other.id}, and they cannot be replaced.`,
      )
    }
    const circuits = added.map((circuit) => ({ ...circuit, ceremony: sha256 }))
    const { rulesVersion } = registry
    const applied =
      circuits.length === 0 ? undefined : await operator.submit({ type: 'setRules', rulesVersion, circuits })
    if (context.requestFile !== undefined) {
      output.note('Once that was submitted, run this command again without --request: it gives the keys to the nodes.')
      return { event: applied, missing: [] }
    }
    const failed: string[] = []
    for (const address of log.replicas.addresses) {
      output.progress(`Giving the keys to ${address} …`)
      await untilTaken(() => giveCeremonyFile(address, content)).catch((error: unknown) => {
        if (!(error instanceof CipherlogError)) throw error
        failed.push(error.message)
      })
    }
    return { event: applied, missing: failed }
  })
  output.result(
    { ceremony: sha256, registered: event !== undefined, ...event, problems: missing },
    event === undefined
      ? 'The cluster accepted these keys already.'
      : `Counters can be used from leaf ${event.leaf} on.`,
  )
  if (missing.length > 0) output.note(`${missing.join(' ')} Run this command again when every node is up.`)
}

/** A replica takes the file once it has applied the event that names it. */
async function untilTaken(give: () => Promise<void>): Promise<void> {
  for (const start = performance.now(); ;) {
    try {
      return await give()
    } catch (error) {
      if (errorCode(error) !== 'ERR_NOT_FOUND' || performance.now() - start > registeredMsMax) throw error
      await new Promise((resolve) => setTimeout(resolve, 250))
    }
  }
}

async function verified(context: Context, file: string, { hash = [] }: HashOptions) {
  const prover = await loadProver()
  const content = await readBytes(file, prover.ceremonyBytesMax)
  const options = { circuits: await prover.ceremonyCircuits(), onProgress: progressOf(context) }
  const record = await CeremonyRecord.open(file)
  record.check(prover.ceremonyState(content, options.circuits), hash)
  if (record.isEmpty && hash.length === 0) {
    context.output.note(
      `There is no ${record.path}, so nothing shows who really contributed. Compare the hashes with those that the people have published, or give them with --hash.`,
    )
  }
  return { content, result: await prover.verifyCeremony(content, options) }
}

const progressOf =
  ({ output }: Context) =>
  (step: string, fraction?: number): void =>
    output.progress(`${step} …${fraction === undefined ? '' : ` ${Math.floor(100 * fraction)} %`}`)

async function loadProver(): Promise<typeof Prover> {
  try {
    return await import('@cipherlog/prover')
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code !== 'ERR_MODULE_NOT_FOUND') throw cause
    const message = 'A ceremony needs @cipherlog/prover (GPL-3.0-or-later): install it beside this package.'
    throw new CipherlogError('ERR_PROVER_MISSING', message, { cause })
  }
}
