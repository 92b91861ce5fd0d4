/** `cipherlog verify`: recognises its inputs, and runs the commands that check them. */
import { join } from 'node:path'
import { clusterFiles } from '@cipherlog/cluster/layout'
import { exitCodeOf, exitCodes } from '@cipherlog/common/exit-codes'
import { withFileErrors } from '@cipherlog/common/files'
import { CipherlogError, toHex } from '@cipherlog/core'
import type { Check, CheckingCommand } from '@cipherlog/recovery/verify/plan'
import type { CliCommand, Context } from '../../session/context.ts'

/** The first that has an option defines it. */
const checking: readonly CheckingCommand[] = ['audit verify', 'audit export', 'receipt verify', 'audit evidence']

/** Call it after the four commands are added. */
export function addVerify(program: CliCommand): void {
  const commandOf = (path: CheckingCommand) =>
    path
      .split(' ')
      .reduce((parent, word) => parent.commands.find((each) => each.name() === word) as CliCommand, program)
  const verify = program
    .command('verify')
    .summary('verify any receipt, disclosure, export, trail or backup')
    .description(
      'recognise each input, and check it as `receipt verify`, `audit export`, `audit verify` or `audit evidence` does. A trail must extend the receipts and disclosures beside it. A trust policy among the inputs is never trusted',
    )
    .argument('<input...>', "files, folders with a trail or a backup, the URL of a mirror, or a node's address")
    .option(
      '--known <file>',
      'a disclosure or receipt that you have kept; it names the cluster, the namespace, the partition and an earlier checkpoint',
    )
  for (const option of checking.flatMap((path) => commandOf(path).options)) {
    const isListed = verify.options.some(({ long }) => long === option.long)
    if (!isListed && !option.hidden && option.long !== '--bundle') verify.addOption(option)
  }
  verify.onClosedPipe('finish').handle(async (context, inputs: readonly string[], all: Record<string, unknown>) => {
    const { planChecks } = await import('@cipherlog/recovery/verify/plan')
    const { trust, checks } = await planChecks({
      inputs,
      options: Object.fromEntries(Object.entries(all).filter(([name]) => verify.getOptionValueSource(name) === 'cli')),
      optionsOf: (path) => commandOf(path).options.map((option) => option.attributeName()),
      directoryPolicy: join(context.directory, clusterFiles.trustPolicy),
      directoryNamedBy: context.givenDirectory ? 'option' : context.env['CIPHERLOG_DIR'] ? 'environment' : undefined,
    })
    const runs = checks.map(({ call }) => call && commandOf(call.command).prepare(context, call.args, call.options))
    context.output.note(`You trust the cluster ${toHex(trust.trustPolicy.cluster)}, from ${trust.source}.`)
    const trusting = { ...context, readPolicy: () => Promise.resolve(trust.trustPolicy) }
    const failures: CipherlogError[] = []
    for (const [i, check] of checks.entries()) failures.push(...(await report(check, trusting, runs[i])))
    if (failures.length === 0) return
    // A refusal is final, so it outweighs a failure that another try may mend.
    const { code, details } = failures.find((each) => exitCodeOf(each) === exitCodes.refused) ?? failures[0]!
    throw new CipherlogError(code, failures.map(({ message }) => message).join('\n'), { details })
  })
}

/** Prints one result for the check, also if it fails. @returns its failure, if it has one. */
async function report(
  { input, kind, uses, failure }: Check,
  context: Context,
  run: ((context: Context) => Promise<void>) | undefined,
): Promise<CipherlogError[]> {
  const { output } = context
  const noun = { policy: 'trust policy, which gives no trust here', other: 'damaged file' }[kind as string] ?? kind
  if (!output.json) output.result(undefined, `${input}: ${noun}${uses.length > 0 ? `, with ${uses.join(', ')}` : ''}`)
  if (kind === 'backup')
    output.note('This audits the log in the backup. `cipherlog backup test` checks that it can be restored.')
  let result: unknown
  try {
    await run?.({ ...context, output: output.json ? { ...output, result: (value) => (result = value) } : output })
  } catch (thrown) {
    const error = withFileErrors(thrown)
    if (!(error instanceof CipherlogError)) throw error
    failure = error
  }
  const error = failure && { code: failure.code, message: failure.message, details: failure.details }
  if (output.json || error !== undefined)
    output.result({ input, kind, uses, passed: error === undefined, result, error }, `FAILED: ${error?.code}`)
  return error === undefined ? [] : [new CipherlogError(error.code, `${input}: ${error.message}`, error)]
}
