/**
 * `cipherlog ceremony`: people make proving keys together that none of them can forge proofs with, and a production cluster
 * accepts them. Only `register` needs a cluster.
 */
import { asUsageError, exitCodeOf, exitCodes, UsageError } from '@cipherlog/common/exit-codes'
import { readBytes, replaceContent, requireWritable } from '@cipherlog/common/files'
import { CipherlogError, equalBytes, toHex } from '@cipherlog/core'
import type { CeremonyCircuit, CeremonyState } from '@cipherlog/prover'
import { hexBytes, integer } from '../../arguments/arguments.ts'
import { loadProver, readCircuit } from '../circuits/circuit-files.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import { withOperator } from '../../session/session.ts'
import { table } from '../../terminal/table.ts'
import { compareWithCluster } from '../circuits/registered-keys.ts'
import { CeremonyRecord, contributionsOf } from './ceremony-record.ts'

const aboutCeremony = `
Several people contribute in turn, each on their own machine. No network is
needed, so the file can be sent by email. A contribution takes some minutes.

Proofs can be forged only if every participant kept their secret. Each person
therefore publishes the hashes of their contribution, and checks that
\`cipherlog ceremony verify\` lists them. Anyone can run that at any time.

Your own hashes are recorded in FILE.hashes, and a file in which your
contribution was replaced is refused. Do not pass that record on, and do not
work in a folder that the others can write to.

For an application's own circuit, everybody gives its file with --circuit, and
an operator runs \`cipherlog circuits register --ceremony\`.

With --powers-of-tau, the ceremony starts from the result of a public one, and
each person contributes only once.
`

/** Up to the power 13, so that the proving keys fit into the ceremony's file too. */
const powersBytesMax = 10_000_000

/** The hashes by which a person recognises the ceremony. */
export interface TrustOptions {
  readonly hash?: readonly Uint8Array[] | undefined
  readonly trustPowers?: Uint8Array | undefined
}

interface CeremonyOptions extends TrustOptions {
  /** The file of an application's circuit. Default: the circuits of this release. */
  readonly circuit?: string
}

interface BeginOptions extends ContributeOptions {
  readonly people: number
  readonly powersOfTau?: string
}

interface ContributeOptions extends CeremonyOptions {
  readonly name: string
  readonly entropy?: string
}

export function addCeremony(program: CliCommand): void {
  const ceremony = program
    .command('ceremony')
    .description('create the proving keys of circuits for production')
    .addHelpText('after', aboutCeremony)

  withPowers(withCircuit(withName(ceremony.command('begin').description('begin a ceremony, and contribute first'))))
    .argument('<file>', 'a new file, which is passed from one person to the next')
    .option('--people <number>', 'the number of participants', integer(2, 32), 2)
    .option(
      '--powers-of-tau <file>',
      'start from finished public powers of tau, such as powersOfTau28_hez_final_12.ptau',
    )
    .handle(async (context, file: string, options: BeginOptions) => {
      await requireWritable(file)
      const prover = await loadProver('A ceremony')
      const { people, powersOfTau, trustPowers } = options
      const first = await prover.beginCeremony(people, {
        circuits: await circuitsOf(options),
        powersOfTau: powersOfTau === undefined ? undefined : await readBytes(powersOfTau, powersBytesMax),
        trustedPowers: trustPowers,
        onProgress: progressOf(context),
      })
      await contribute(context, file, first, new CeremonyRecord(file), options)
    })

  withTrust(
    withCircuit(
      withName(ceremony.command('contribute').description('contribute fresh secrets, which are then discarded')),
    ),
  )
    .argument('<file>', 'the ceremony file, which is updated in place')
    .handle(async (context, file: string, options: ContributeOptions) => {
      const { ceremonyBytesMax } = await loadProver('A ceremony')
      await contribute(context, file, await readBytes(file, ceremonyBytesMax), await CeremonyRecord.open(file), options)
    })

  withTrust(withCircuit(ceremony.command('verify')))
    .description('verify a complete ceremony, and list the contributions')
    .argument('<file>', 'a complete ceremony')
    .onClosedPipe('finish')
    .handle(async (context, file: string, options: CeremonyOptions) => {
      const { result, listing } = await verifiedCeremony(context, file, options)
      const compared = await compareWithCluster(context, result, options.circuit).catch((cause: unknown) => {
        if (exitCodeOf(cause) !== exitCodes.unavailable) throw cause
        context.output.result({ ...result, compared: [] }, listing)
        const message = `The ceremony is valid, but was not compared with the keys of the cluster. To verify only the file, run this outside the cluster's folder. ${(cause as Error).message}`
        throw new CipherlogError('ERR_UNAVAILABLE', message, { cause })
      })
      context.output.result({ ...result, compared }, listing)
      context.output.note(
        `The ceremony is valid. Its hash is ${toHex(result.sha256)}. The keys are safe if at least one of these people has discarded their secret and finds their hashes here.`,
      )
    })

  withTrust(ceremony.command('register'))
    .description('register the keys permanently and send them to the nodes; needs an operator')
    .argument('<file>', 'a complete ceremony')
    .handle(register)
}

function withName(command: CliCommand): CliCommand {
  return command
    .requiredOption('--name <name>', 'your name, always written the same way; public')
    .option('--entropy <file>', 'additional randomness, such as dice rolls')
}

function withCircuit(command: CliCommand): CliCommand {
  return command.option(
    '--circuit <file>',
    "make the keys of an application's circuit, from `cipherlog circuits build`",
  )
}

function withPowers(command: CliCommand): CliCommand {
  return command.option(
    '--trust-powers <hex>',
    'the published BLAKE2b-512 hash of the finished powers of tau, if they are not well known',
    (hex: string) => hexBytes(hex, 64, '--trust-powers'),
  )
}

async function circuitsOf({ circuit }: CeremonyOptions): Promise<CeremonyCircuit[]> {
  const prover = await loadProver('A ceremony')
  if (circuit === undefined) return prover.ceremonyCircuits()
  const file = await readCircuit(circuit)
  await prover.verifySource(file.circuit)
  return [file.circuit]
}

/** Adds the options of {@link TrustOptions}. */
export function withTrust(command: CliCommand): CliCommand {
  return withPowers(command).option(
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
  options: ContributeOptions,
): Promise<void> {
  const { name, entropy, hash = [], circuit, trustPowers } = options
  const { output } = context
  const prover = await loadProver('A ceremony')
  const circuits = await circuitsOf(options)
  const received = prover.ceremonyState(content, circuits)
  warnOfOwnPowers(context, received, options)
  const before = hashesOf(received, name)
  const state = await prover
    .contribute(content, {
      circuits,
      name,
      trustedPowers: trustPowers,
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
  const last = circuit === undefined ? `ceremony register ${file}` : `circuits register ${circuit} --ceremony ${file}`
  output.note(
    state.isComplete
      ? `The ceremony is complete. An operator runs \`cipherlog ${last}\`.`
      : `Pass ${file} on: ${prover.waitingFor(state)}.`,
  )
}

function warnOfOwnPowers({ output }: Context, { finishedPowers }: CeremonyState, { trustPowers }: TrustOptions): void {
  if (trustPowers === undefined || finishedPowers !== undefined) return
  output.warn('--trust-powers has no effect, because this ceremony makes its own powers of tau.')
}

function hashesOf(state: CeremonyState, name: string): [part: string, hash: string][] {
  return contributionsOf(state)
    .filter((contribution) => contribution.name === name)
    .map(({ part, hash }) => [part, hash])
}

function tableOf(state: CeremonyState): string {
  const rows = contributionsOf(state).map(({ part, name, hash }) => [part, name, hash])
  const { finishedPowers } = state
  if (finishedPowers !== undefined) rows.unshift(['powers of tau', 'another ceremony', toHex(finishedPowers)])
  return table(['part', 'by', 'hash'], rows)
}

async function register(context: Context, file: string, options: TrustOptions): Promise<void> {
  const { output } = context
  const { content, result, listing } = await verifiedCeremony(context, file, options)
  const { sha256 } = result
  output.note(listing)
  const { giveToAll } = await import('@cipherlog/client/ceremony')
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
          ? 'This cluster has development keys, which cannot be replaced. A ceremony is for a cluster without --mode development.'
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
    const onUpload = (address: string) => output.progress(`Giving the keys to ${address} …`)
    return { event: applied, missing: await giveToAll(log.replicas.nodeRoutes, content, onUpload) }
  })
  output.result(
    { ceremony: sha256, registered: event !== undefined, ...event, problems: missing },
    event === undefined
      ? 'The cluster accepted these keys already.'
      : `Counters can be used from leaf ${event.leaf} on.`,
  )
  if (missing.length > 0) output.note(`${missing.join(' ')} Run this command again when every node is up.`)
}

/** Reads and verifies a complete ceremony. `listing` is the table of its contributions. */
async function verifiedCeremony(context: Context, file: string, given: CeremonyOptions) {
  const { content, options, listing } = await readCeremony(context, file, given)
  return { content, listing, result: await (await loadProver('A ceremony')).verifyCeremony(content, options) }
}

/** Reads a ceremony, and compares it with this machine's record. The caller verifies it with `options`. */
export async function readCeremony(
  context: Context,
  file: string,
  given: CeremonyOptions,
  circuits?: CeremonyCircuit[],
) {
  const { hash = [], trustPowers } = given
  const prover = await loadProver('A ceremony')
  const content = await readBytes(file, prover.ceremonyBytesMax)
  const options = {
    circuits: circuits ?? (await circuitsOf(given)),
    trustedPowers: trustPowers,
    onProgress: progressOf(context),
  }
  const record = await CeremonyRecord.open(file)
  const state = prover.ceremonyState(content, options.circuits)
  record.check(state, hash)
  if (record.isEmpty && hash.length === 0) {
    context.output.note(
      `There is no ${record.path}, so nothing shows who really contributed. Compare the hashes with those that the people have published, or give them with --hash.`,
    )
  }
  warnOfOwnPowers(context, state, given)
  return { content, options, listing: tableOf(state) }
}

const progressOf =
  ({ output }: Context) =>
  (step: string, fraction?: number): void =>
    output.progress(`${step} …${fraction === undefined ? '' : ` ${Math.floor(100 * fraction)} %`}`)
