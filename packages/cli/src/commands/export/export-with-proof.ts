/** The exports that an outsider can verify: the events of a log, the history of a name, and the records of a subject. */
import type { Cipherlog, RecordExportOptions } from '@cipherlog/client'
import { asUsageError, UsageError } from '@cipherlog/common/exit-codes'
import { longLosses } from '@cipherlog/common/positions'
import { parsePeriod } from '@cipherlog/common/units'
import { CipherlogError, counted } from '@cipherlog/core'
import { noteTimes } from '../../arguments/arguments.ts'
import { writeTexts } from '../../export/write-texts.ts'
import { formatOfFile, type SourceFormat } from '../../import/source-values.ts'
import type { Context } from '../../session/context.ts'
import { bindSchema, loadSchema } from '../../session/load-schema.ts'
import { lacksHistory } from '../../session/lookups.ts'
import { withReadOnlyLog } from '../../session/session.ts'
import { appendLogOf, kvOf, type TagOptions } from '../data/partition.ts'

export interface ProofOptions extends TagOptions {
  readonly format?: SourceFormat
  readonly out?: string
  readonly since?: string
  readonly until?: string
  readonly proof?: true
  readonly selfContained?: true
  readonly name?: string
  readonly subject?: string
  readonly namespaces?: readonly string[]
  readonly schema?: string
  readonly include?: readonly string[]
  readonly withhold?: readonly string[]
  readonly skipUnreadable?: boolean
  readonly allowEmpty?: true
  readonly acceptLoss?: readonly string[]
}

/** The export of a misspelt partition would pass for that of an empty one. @throws CipherlogError `ERR_NOT_FOUND` */
export async function requireKnownPartition(
  log: Cipherlog,
  namespace: string,
  { partition, allowEmpty }: ProofOptions,
): Promise<void> {
  if (partition === undefined || allowEmpty === true || !(await lacksHistory(log, [{ namespace, partition }]))) return
  const message = `The partition ${partition} has never had data in ${namespace}, so nothing was exported. Check its spelling, or add --allow-empty.`
  throw new CipherlogError('ERR_NOT_FOUND', message)
}

export async function exportWithProof(context: Context, namespace: string | undefined, options: ProofOptions) {
  const { out, name, subject, selfContained, format = formatOfFile(out ?? '') ?? 'jsonl' } = options
  const [{ output }, signal] = [context, context.stopSignal()]
  if (namespace === undefined && subject === undefined)
    throw new UsageError("The argument 'namespace' is missing. Name one, or give --subject.")
  if (format !== 'jsonl') throw new UsageError('An export with proofs is JSON Lines; name a file that ends in .jsonl.')
  const range = {
    ...parsePeriod(options.since, options.until, Date.now()),
    allPartitions: options.partition === undefined,
  }
  noteTimes(output, { since: range.since, until: range.until })
  let [header, trailer, hasEdge] = ['', '', false]
  async function* linesOf(log: Cipherlog): AsyncGenerator<string> {
    const common: RecordExportOptions = {
      skipUnreadable: options.skipUnreadable,
      acceptedLosses: await longLosses(log, options.acceptLoss),
      onWarning: ({ message }) => output.warn(message),
      onProgress({ records, leaves }) {
        if (out !== undefined && (leaves > 0 || records % 100 === 0))
          output.progress(`${counted(records, 'record')}${leaves > 0 ? ` among ${leaves} leaves` : ''}`)
      },
      signal,
    }
    const chosen = new Map<string, 'include' | 'withhold'>()
    for (const decision of ['include', 'withhold'] as const)
      for (const position of (await longLosses(log, options[decision])) ?? []) chosen.set(position, decision)
    const unmet = new Set(chosen.keys())
    const decide = ({ position }: { position: string }) => (unmet.delete(position) ? chosen.get(position) : undefined)
    if (options.schema !== undefined) await bindSchema(log, await loadSchema(options.schema))
    if ((name ?? subject) === undefined) await requireKnownPartition(log, namespace!, options)
    const lines =
      subject !== undefined
        ? log.exportSubject(subject, { ...common, decide, namespaces: options.namespaces })
        : name !== undefined
          ? kvOf(log, namespace!, options).exportHistory(name, { ...common, decide })
          : appendLogOf(log, namespace!, options).exportWithProof({ ...common, ...range, selfContained })
    for await (const line of lines) {
      header ||= line
      hasEdge ||= line.startsWith('{"after":')
      // A misspelt position would leave in the file what was meant to be withheld.
      if (line.startsWith('{"records":') && unmet.size > 0)
        throw new UsageError(`The export has no readable record at ${[...unmet].join(', ')}; check the position.`)
      yield (trailer = line)
    }
  }
  await withReadOnlyLog(context, (log) => writeTexts(context, out, linesOf(log), false)).catch((error: unknown) => {
    if (signal.aborted) throw new CipherlogError('ERR_CANCELED', 'Interrupted. The export is not complete.')
    throw asUsageError(error)
  })
  const { partitionId, since, until } = JSON.parse(header) as { partitionId?: string; since: string; until: string }
  const totals = JSON.parse(trailer) as { records: number; leftOut: number; unreadable?: number }
  const { records, leftOut: erased, unreadable = 0 } = totals
  const summary = `${counted(records, 'record')} from ${since} until ${until}`
  if (erased > 0) output.warn(`The export leaves out ${counted(erased, 'record')} because of erasure or retention.`)
  if (out === undefined) output.note(summary)
  else
    output.result({ file: out, records, erased, unreadable, partitionId, since, until }, `${summary} written to ${out}`)
  if (unreadable > 0) {
    output.warn(
      `The export lists ${counted(unreadable, 'record')} that nobody can open. Its lines with "unreadable" name the writers. The verifier must accept them with --accept-unreadable.`,
    )
  }
  const id = partitionId === undefined ? '' : ` --namespace ${namespace} --partition-id ${partitionId}`
  const check = (step: string) => `cipherlog audit export ${out ?? 'FILE'} ${step} --policy trust-policy.cbor${id}`
  if (hasEdge && erased + unreadable === 0)
    output.note(`A customer checks it offline: cipherlog verify ${out ?? 'FILE'} --known FIRST-DISCLOSURE`)
  else if ((selfContained ?? name ?? subject) !== undefined)
    output.note(`To check offline that its records are authentic: ${check('--events-only')}`)
  output.note(`To verify it against a trail: ${check('TRAIL')}`)
}
