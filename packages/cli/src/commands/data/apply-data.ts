/** `cipherlog apply --check`, and the progress of checks and backfills. */
import type { DataProgress, DataReport, FoundRecord, Schema } from '@cipherlog/app'
import type { Cipherlog } from '@cipherlog/client'
import { exitCodes } from '@cipherlog/common/exit-codes'
import { counted } from '@cipherlog/core'
import { CommandEnded, type Context } from '../../session/context.ts'
import { onOneLine } from '../../terminal/format-value.ts'
import type { Output } from '../../terminal/output.ts'
import { showSteps } from '../../terminal/progress-bar.ts'

export async function checkStoredData(
  { output }: Context,
  log: Cipherlog,
  schema: Schema,
  withNames: boolean,
): Promise<void> {
  const { checkData } = await import('@cipherlog/app')
  const print = (record: FoundRecord): void => {
    const { kind, about, namespace, partition, name, position } = record
    const where = partition === undefined ? '' : ` in the partition ${JSON.stringify(partition)}`
    output.result(
      record,
      onOneLine(`${namespace} ${name ? JSON.stringify(name) : position}${where}: ${kind} ${about}`.trimEnd()),
    )
  }
  const data = await checkData(log, schema, {
    onProgress: dataProgress(output),
    onRecord: withNames ? print : undefined,
  })
  const fits = data.problems.length === 0
  const verdict = `The stored data ${fits ? 'fits' : 'does not fit'} the schema.`
  output.result({ cluster: log.cluster, data }, [...dataLines(data), verdict].join('\n'))
  if (!fits) throw new CommandEnded(exitCodes.refused)
}

export function dataLines({ namespaces, problems, warnings }: DataReport): string[] {
  return [
    ...namespaces.map(({ namespace, records, pending }) => {
      const toRewrite = pending === 0 ? '' : `, of which the backfill changes ${pending}`
      return `checked      ${namespace}: ${counted(records, 'record')}${toRewrite}.`
    }),
    ...warnings.map(({ message }) => `warning      ${message}`),
    ...problems.map(({ message }) => `problem      ${message}`),
  ].map(onOneLine)
}

/** @param counts - an earlier check, without which the number of records is unknown. */
export function dataProgress(output: Output, counts?: DataReport): (progress: DataProgress) => void {
  const showBar = showSteps(output)
  return ({ work, namespace, records }) => {
    const total = counts?.namespaces.find((each) => each.namespace === namespace)?.records
    if (total === undefined) output.progress(`${work} ${namespace}: ${records.toLocaleString('en')} records …`)
    else showBar({ step: `${work} ${namespace}`, done: records, total: Math.max(total, records) })
  }
}
