/** `cipherlog apply`: shows how a cluster differs from a schema, and changes it. */
import { existsSync } from 'node:fs'
import type { Plan, Schema, Step } from '@cipherlog/app'
import type { Cipherlog, Keyring } from '@cipherlog/client'
import { exitCodes } from '@cipherlog/common/exit-codes'
import { requireAbsent, writeNew } from '@cipherlog/common/files'
import { counted } from '@cipherlog/core'
import { shownName } from '@cipherlog/registry/statistics-names'
import { collect } from '../../arguments/arguments.ts'
import { noteCluster } from '../../session/chosen-cluster.ts'
import { warnOfLongSecret } from '../../terminal/long-secret.ts'
import { CommandEnded, type CliCommand, type Context } from '../../session/context.ts'
import { loadSchema } from '../../session/load-schema.ts'
import { withLog } from '../../session/session.ts'
import { confirm } from '../../session/confirm.ts'
import { onOneLine } from '../../terminal/format-value.ts'
import { checkStoredData, dataLines, dataProgress } from './apply-data.ts'
import { hasSecretOf } from './secret-file.ts'

interface ApplyFlags {
  readonly plan?: true
  readonly check?: true
  readonly names?: true
  readonly before?: true
  readonly after?: true
  readonly data: boolean
  readonly expireExisting?: true
  readonly yes?: true
  readonly permanent?: readonly string[]
  readonly secret?: string
  readonly out?: string
}

/** A cluster may have thousands of voters. */
const namedMax = 20

const aboutApplying = `
The command runs the file, so keep the schema apart from your program. Whatever
the schema does not declare stays. If the command is interrupted, run it again.

To deploy without a pause, run --before, replace the old instances, and then run
--after. Until --after, a rollback needs no command.

With --request, submit the signed request and run the command again, until it
writes no further one.
`

export function addApply(program: CliCommand): void {
  program
    .command('apply')
    .description('give the cluster the namespaces and clients of a schema')
    .argument('<file>', 'a JavaScript or TypeScript module that exports the schema, by default or as `schema`')
    .option('--plan', 'only show the steps')
    .option('--check', 'only compare the stored records with the schema')
    .option('--names', 'with --check: also print the name of each record that it finds, which can be personal data')
    .option('--before', 'before a deployment: check the records, and take only the steps that add')
    .option(
      '--after',
      'once the old version has stopped: check the records, run the backfills, and take the other steps',
    )
    .option(
      '--no-data',
      'with --before or --after: neither check nor rewrite records, for a client that may not read them',
    )
    .option('--expire-existing', 'with --after: give the declared expiry to each value that has none, even on purpose')
    .option('--yes', 'do not ask before steps that can lose data or access')
    .option(
      '--permanent <name>',
      'set or extend the term of this log, which cannot be undone; may be repeated',
      collect,
    )
    .option('--secret <client>', 'add this declared client, and print its keys as one line, for CIPHERLOG_SECRET')
    .option('--out <file>', 'with --secret: write the line to this new file; a repeated command keeps the file')
    .addHelpText('after', aboutApplying)
    .handle(async (context, file: string, flags: ApplyFlags) => {
      const schema = await loadSchema(file, flags.secret)
      if (context.requestFile !== undefined) await requireAbsent(context.requestFile)
      await noteCluster(context)
      await withLog(context, (log) =>
        flags.check ? checkStoredData(context, log, schema, flags.names === true) : apply(context, log, schema, flags),
      )
    })
}

async function apply(context: Context, log: Cipherlog, schema: Schema, flags: ApplyFlags): Promise<void> {
  const { output, directory, requestFile } = context
  const isIssued = flags.out !== undefined && (await hasSecretOf(flags.secret!, flags.out, log))
  if (isIssued) output.note(`${flags.out} already has the secret of ${flags.secret}.`)
  const client = isIssued ? undefined : flags.secret
  const { Keyring } = await import('@cipherlog/client')
  const { applySchema, planSchema } = await import('@cipherlog/app')
  const { withSetupLock } = await import('@cipherlog/app/local-cluster')
  const stored = new (await import('@cipherlog/cluster/client-keyrings')).ClientKeyrings(directory, log)
  let keyring = client === undefined ? undefined : ((await stored.find(client)) ?? new Keyring())
  const keyrings = (): Record<string, Keyring> | undefined => keyring && { [client!]: keyring }

  const phase = flags.before ? 'before' : flags.after ? 'after' : undefined
  const skipped = flags.data ? undefined : false
  const plan = await planSchema(log, schema, {
    keyrings: keyrings(),
    phase,
    data: skipped,
    expireExisting: flags.expireExisting,
    onProgress: dataProgress(output),
  })
  const has = (risk: string): boolean => plan.steps.some((step) => step.risk === risk)
  const { obstaclesOf } = await import('@cipherlog/app/plan/phases')
  const isStopped = has('impossible') || obstaclesOf(phase, plan.data).length > 0
  if (flags.plan) {
    output.result(
      { cluster: log.cluster, ...plan },
      [
        ...(plan.data ? dataLines(plan.data) : []),
        ...linesOf(plan, schema),
        ...(isStopped && phase ? ['This phase would be refused.'] : []),
      ].join('\n'),
    )
    const { requireRulesForWrites } = await import('@cipherlog/operator/access')
    if (plan.steps.length > 0) await requireRulesForWrites(log.view, 'changes of a schema')
    throw new CommandEnded(isStopped ? exitCodes.refused : exitCodes.done)
  }
  for (const line of linesOf(plan, schema)) output.note(line)
  const filled = Object.keys(schema.namespaces).filter((name) => schema.namespaces[name]!.backfill !== undefined)
  if (phase === undefined && filled.length > 0) output.warn(`Only --after runs the backfill of ${filled.join(', ')}.`)
  const question = `${flags.after ? 'This ends the rollback to the old version, which must have stopped. ' : ''}Take the destructive steps too?`
  const agrees = has('destructive') && !isStopped && (flags.yes ?? (await confirm(context, question)))
  const begun: Step[] = []
  const { request, steps, left, undeclared, later, data } = await withSetupLock(directory, async () => {
    if (client !== undefined && !isStopped) keyring = await stored.findOrCreate(client)
    return applySchema(log, schema, {
      keyrings: keyrings(),
      phase,
      data: skipped ?? plan.data,
      expireExisting: flags.expireExisting,
      allowDestructive: agrees && plan.steps,
      permanent: flags.permanent,
      draft: requestFile !== undefined,
      onStep: (step) => {
        begun.push(step)
        output.progress(`${step.action} ${shownName(step.target)} …`)
      },
      onProgress: dataProgress(output, plan.data),
      onWarning: ({ message }) => output.warn(message),
    }).catch((error: unknown) => {
      const taken = begun.slice(0, -1).map(({ action, target }) => `${action} ${shownName(target)}`)
      if (taken.length > 0 && requestFile === undefined)
        output.warn(`These steps were taken before the failure: ${taken.join(', ')}.`)
      throw error
    })
  })
  const result = { cluster: log.cluster, steps, left, undeclared, later, data }
  if (request !== undefined) {
    await writeNew(requestFile!, request)
    return output.result(
      { ...result, request: requestFile },
      `No key event was sent. Have operators sign: \`cipherlog operators sign ${requestFile}\`. Once it is submitted, run this command again.`,
    )
  }
  if (left.length > 0) output.warn(`The plan leaves ${counted(left.length, 'manual step')} to you.`)
  const done = steps.length === 0 ? 'Nothing was changed.' : `Applied ${counted(steps.length, 'step')}.`
  if (client === undefined) return output.result({ ...result, secretFile: flags.out }, done)

  const secret = await stored.secretOf(keyring!)
  warnOfLongSecret(output, secret)
  if (flags.out === undefined) output.result({ ...result, secret }, secret)
  else {
    await writeNew(flags.out, `${secret}\n`, 0o600)
    output.result({ ...result, secretFile: flags.out }, `Wrote the secret of ${client} to ${flags.out}.`)
  }
  // The programs of a local node need the keyring for the option `as`.
  const isKept = existsSync((await import('@cipherlog/cluster/local/on-demand')).onDemandMarker(directory))
  output.note(
    `${done} Store the line ${flags.out === undefined ? 'above' : 'in that file'} as CIPHERLOG_SECRET: it ${isKept ? '' : 'is the only copy of its keys, and '}is not encrypted.`,
  )
  if (isKept) return
  // Until the line is out, the file has the only copy.
  await new Promise<void>((written, failed) => context.stdout.write('', (error) => (error ? failed(error) : written())))
  await stored.remove(client)
}

function linesOf({ steps, later = [], undeclared }: Plan, { namespaces }: Schema): string[] {
  // Statistics that the schema now declares in another way keep their hash.
  const nameOf = (target: string) => (Object.hasOwn(namespaces, shownName(target)) ? target : shownName(target))
  const lines = steps.map(({ risk, message }) => `${risk.padEnd(11)}  ${message}`)
  for (const { message } of later) lines.push(`--after      ${message}`)
  for (const [kind, all] of Map.groupBy(undeclared, (each) => each.kind)) {
    const more = all.length > namedMax ? `, and ${all.length - namedMax} more, which --json lists` : ''
    lines.push(
      `undeclared   Keep the ${kind === 'retention' ? 'retention of' : kind}: ${all
        .slice(0, namedMax)
        .map(({ target }) => nameOf(target))
        .join(', ')}${more}.`,
    )
  }
  return [...(steps.length + later.length === 0 ? ['The cluster has this schema.'] : []), ...lines].map(onOneLine)
}
