/** The tables of `cipherlog sql` without `--namespace`. */
import { opensNewValues } from '@cipherlog/app/plan/needs'
import type { Cipherlog } from '@cipherlog/client'
import { canBeTable } from '@cipherlog/client/views/source'
import { UsageError } from '@cipherlog/common/exit-codes'
import { isPartitionOfFiles } from '@cipherlog/value/file-manifest'
import type { Context } from '../../session/context.ts'
import { withReadOnlyLog } from '../../session/session.ts'

/** Each may be a part of a file, of half a megabyte. */
const sampledRecords = 8

/** @throws UsageError if there is none. */
export function findTables(context: Context): Promise<string[]> {
  return withReadOnlyLog(context, async (log) => {
    const proven = log.view.current
    const tables: string[] = []
    for (const { name, machine } of proven.registry.namespaces().filter((each) => canBeTable(proven, each))) {
      const leaveOut = (why: string) => context.output.warn(`${name} is left out, because ${why}.`)
      const mayFetch = proven.registry.mayRead(log.identity?.client, name, proven.batchRecord.logTime)
      if (!mayFetch || !(await opensNewValues(log, name))) leaveOut('you cannot read it')
      else if (name.startsWith('sqlite_')) leaveOut('SQLite reserves its name')
      else if (machine === 'kv' && (await holdsFiles(log, name)))
        leaveOut('it holds files; --namespace loads it anyway')
      else tables.push(name)
    }
    if (tables.length === 0)
      throw new UsageError('You can read no kv or log namespace with records; see `cipherlog namespaces list`.')
    if (context.stdin.isTTY === true) context.output.note(`Tables: ${tables.join(', ')}.`)
    return tables
  })
}

/** The registry does not say so, and a view would load every byte of the files into memory. */
async function holdsFiles(log: Cipherlog, name: string): Promise<boolean> {
  // The view reports the records that cannot be opened.
  const sample = log.kv(name).list({ allPartitions: true, limit: sampledRecords, onProblem: () => undefined })
  for await (const { partition = '' } of sample) if (isPartitionOfFiles(partition)) return true
  return false
}
