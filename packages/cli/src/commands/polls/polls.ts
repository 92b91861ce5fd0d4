/** `cipherlog polls`: creates polls, votes, opens them as a trustee, and verifies their results. */
import { buffer } from 'node:stream/consumers'
import type { Cipherlog, PollInfo, PollResult, PollTrustee } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { readTrustPolicy } from '@cipherlog/common/files'
import { shortPosition } from '@cipherlog/common/positions'
import { parseDuration, parseMoment } from '@cipherlog/common/units'
import { counted, decodeFileText, toHex } from '@cipherlog/core'
import { collect, integer, noteTimes } from '../../arguments/arguments.ts'
import { requireMachine } from '../../session/lookups.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import { withAnonymousClient, withLog, withOperator } from '../../session/session.ts'
import { onOneLine } from '../../terminal/format-value.ts'
import type { Output } from '../../terminal/output.ts'
import { table } from '../../terminal/table.ts'
import { write, type WriteOptions } from '../data/write-receipt.ts'

interface CreateOptions {
  readonly keyset: string
  readonly question?: string
  readonly option: readonly string[]
  readonly choose: string
  readonly opens?: string
  readonly closes: string
  readonly ballotsMin: number
}

interface VoteOptions extends WriteOptions {
  readonly stdin?: true
  readonly blank?: true
}

interface AnonymousOptions {
  readonly node?: string
  readonly policy?: string
}

const aboutGrants = `
Voters need the grant NAME:vote, and trustees the grant NAME:open. Neither is
part of the default grants; \`cipherlog clients grant\` gives them.
`

export function addPolls(program: CliCommand): void {
  const polls = program.command('polls').description('hold polls with secret ballots and verifiable results')
  addCreate(polls)

  polls
    .command('list')
    .description('list all polls with their options')
    .onClosedPipe('stop')
    .handle(async (context) => {
      const list = await withAnonymousClient(context, (log) => {
        const names = log.view.current.registry.namespaces().flatMap(({ name, poll }) => (poll ? [name] : []))
        return Promise.all(names.map((name) => log.poll(name).info()))
      })
      context.output.result(
        { polls: list },
        list.length === 0 ? 'There are no polls.' : list.map(describe).join('\n\n'),
      )
    })

  polls
    .command('vote')
    .description('cast your ballot; only the first one counts')
    .argument('<name>', 'the poll')
    .argument('[choices...]', 'the chosen options')
    .option('--stdin', 'read the choices from standard input, one on each line, to keep them out of the shell history')
    .option('--blank', 'choose no option, if the poll allows that')
    .option('--receipt <file>', 'wait for the receipt, and write it to this file and its bundle to FILE.bundle')
    .handle(async (context, name: string, given: readonly string[], options: VoteOptions) => {
      const lines = options.stdin === true ? decodeFileText(await buffer(context.stdin)).text.split(/[\r\n]/) : []
      const choices = [...given, ...lines.filter((line) => line.trim() !== '')]
      // A ballot cannot be taken back, so an empty one must be meant.
      if ((choices.length === 0) !== (options.blank === true)) {
        throw new UsageError('Name your choices, or give --blank for none; `cipherlog polls list` shows the options.')
      }
      await write(context, options, (log) => pollOf(log, name).vote(choices))
    })

  polls
    .command('open')
    .description('verify the ballots of a closed poll and give your shares, as a trustee')
    .argument('<name>', 'the poll')
    .handle(async (context, name: string) => {
      const opened = await withLog(context, (log) => pollOf(log, name).open(progressOn(context.output)))
      const { position, ballots, sharesMissing } = opened
      context.output.result(
        opened,
        `Verified ${counted(ballots, 'ballot')}. Your shares are at ${shortPosition(position)}.`,
      )
      context.output.note(
        sharesMissing === 0
          ? `The poll is open: \`cipherlog polls result ${name}\`.`
          : `${sharesMissing} more of its trustees must open it.`,
      )
    })

  polls
    .command('result')
    .description('verify all ballots and shares of a poll, and print its counts; needs no key')
    .argument('<name>', 'the poll')
    .option('--node <url>', 'the address of a node, instead of a cluster directory')
    .option('--policy <file>', 'with --node: the trust policy of the cluster')
    .onClosedPipe('finish')
    .handle(async (context, name: string, options: AnonymousOptions) => {
      const result = await withAnonymousReader(context, options, (log) =>
        pollOf(log, name).result(progressOn(context.output)),
      )
      context.output.result(result, countsOf(result))
      const { ballots, openedBy, position, treeSize } = result
      context.output.note(
        `Verified ${counted(ballots, 'ballot')} and the shares of ${namesOf(openedBy)}. A checkpoint of ${treeSize} leaves proves the last shares at ${shortPosition(position)}.`,
      )
    })
}

function addCreate(polls: CliCommand): void {
  polls
    .command('create')
    .description('create a poll, which cannot be changed or deleted later')
    .argument('<name>', 'the name of its namespace, such as lunch')
    .requiredOption('--keyset <keyset>', 'a key of trustees, by its id or label')
    .option('--question <text>', 'the question, which is public')
    .requiredOption('--option <text>', 'an option, which is public; repeat it for each', collect)
    .option('--choose <n>', 'how many options a ballot chooses: a number, or a range such as 0-3', '1')
    .option('--opens <time>', 'a time such as 2027-01-24T18:00Z, or a duration from now; default: at once')
    .requiredOption('--closes <time>', 'a time such as 2027-01-31T18:00Z, or a duration from now such as 2d')
    .requiredOption('--ballots-min <n>', 'the fewest ballots with which it is opened', integer(1, 0xffff_ffff))
    .addHelpText('after', aboutGrants)
    .handle(async (context, name: string, options: CreateOptions) => {
      const { question, option, opens, closes, ballotsMin } = options
      const choose = rangeOf(options.choose)
      const { number, leaf, closesAt } = await withOperator(context, async (operator, { view, clock }) => {
        const { keysetNamed } = await import('../../arguments/keysets.ts')
        const keyset = keysetNamed(view.current.registry, options.keyset)
        const opensAt = opens === undefined ? undefined : futureMoment(opens, clock.now())
        noteTimes(context.output, { opens: opensAt })
        const poll = { name, keyset, question, options: option, choose, opensAt, ballotsMin }
        const closesAt = futureMoment(closes, clock.now())
        return { ...(await operator.createPoll({ ...poll, closesAt })), closesAt }
      })
      context.output.result(
        { name, closesAt, number, leaf },
        `Created the poll ${name}, which closes at ${new Date(closesAt).toISOString()}.`,
      )
      context.output.note(`Voters need the grant ${name}:vote, and trustees the grant ${name}:open.`)
    })
}

function futureMoment(text: string, now: number): number {
  return /^\d{4}-/.test(text) ? parseMoment(text, now) : now + parseDuration(text)
}

function rangeOf(text: string): PollInfo['choose'] {
  const [, least, most = least] = /^(\d{1,2})(?:-(\d{1,2}))?$/.exec(text) ?? []
  if (least !== undefined) return { least: Number(least), most: Number(most) }
  throw new UsageError(`${JSON.stringify(text)} is not a number of choices; write it like 1 or 0-3.`)
}

function pollOf(log: Cipherlog, name: string): ReturnType<Cipherlog['poll']> {
  requireMachine(log, name, 'poll')
  return log.poll(name)
}

async function withAnonymousReader<T>(
  context: Context,
  { node, policy }: AnonymousOptions,
  use: (log: Cipherlog) => Promise<T>,
): Promise<T> {
  if (node === undefined && policy === undefined) return withAnonymousClient(context, use)
  if (node === undefined || policy === undefined) throw new UsageError('Give both --node and --policy, or neither.')
  if (!URL.canParse(node) || `${new URL(node).origin}/` !== new URL(node).href || !node.startsWith('https://')) {
    throw new UsageError(`${JSON.stringify(node)} is not the address of a node; write it like https://host:7443.`)
  }
  const { Cipherlog } = await import('@cipherlog/client')
  const log = await Cipherlog.connect({ endpoints: [node], trustPolicy: await readTrustPolicy(policy) })
  try {
    return await use(log)
  } finally {
    await log.close()
  }
}

function progressOn(output: Output): { readonly onProgress: (ballots: number) => void } {
  return { onProgress: (ballots) => output.progress(`Verifying ballots: ${ballots} …`) }
}

function namesOf(trustees: readonly PollTrustee[]): string {
  return trustees
    .map(
      ({ client, label, revoked }) =>
        `${onOneLine(label ?? (client ? toHex(client) : 'no client'))}${revoked ? ' (revoked)' : ''}`,
    )
    .join(', ')
}

function describe({
  name,
  question,
  options,
  choose,
  opensAt,
  closesAt,
  ballotsMin,
  threshold,
  trustees,
}: PollInfo): string {
  const choices = choose.least === choose.most ? choose.least : `${choose.least} to ${choose.most}`
  return [
    question === undefined ? name : `${name}: ${onOneLine(question)}`,
    ...options.map((option) => `  - ${onOneLine(option)}`),
    `  Choose ${choices}, from ${new Date(opensAt).toISOString()} until ${new Date(closesAt).toISOString()}.`,
    `  With at least ${counted(ballotsMin, 'ballot')}, it is opened by ${threshold} of ${namesOf(trustees)}.`,
  ].join('\n')
}

function countsOf({ counts }: PollResult): string {
  return table(
    ['votes', 'option'],
    counts.map(({ option, votes }) => [String(votes), onOneLine(option)]),
  )
}
