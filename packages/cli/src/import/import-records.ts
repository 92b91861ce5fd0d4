/**
 * Writes records to the log, many at a time, because the SDK puts waiting records into one bundle. They stay in order,
 * and the result of each is saved. So an interrupted import continues without gaps or repetitions.
 */

export interface ImportRecord {
  /** Counts lines or records of the source, from 1. A later record has a higher number. */
  readonly number: number
  /** Approximate bytes. */
  readonly size: number
}

interface Written {
  readonly position: string
  readonly duplicate: boolean
}

export interface ImportOutcome<R extends ImportRecord = ImportRecord> {
  /** Number of records that this run has put on the log. */
  readonly written: number
  /** Records that the log had before, by their idempotency keys. */
  readonly duplicates: number
  /** Position of the last record that this run has put there. */
  readonly last: string | undefined
  /** The error that ended the import, and the first record that failed; undefined if the input could not be read. */
  readonly failed: { readonly record: R | undefined; readonly error: unknown } | undefined
  readonly interrupted: boolean
}

/** Records in one bundle. */
const bundleRecords = 256
const bytesMax = 32 * 1024 * 1024

/**
 * Writes records in the given groups, until they end, one fails, or `signal` aborts. Always waits for records that are
 * already queued.
 * @param options.write - seals and sends one record.
 * @param options.onWritten - called for each record on the log, in order.
 * @param options.togetherMax - records that are queued at once. Three times as many may be in flight.
 */
export async function importRecords<R extends ImportRecord>(
  records: AsyncIterable<readonly R[]>,
  options: {
    readonly write: (record: R) => Promise<Written>
    readonly onWritten: (record: R, afterFailure: boolean) => Promise<void>
    readonly signal: AbortSignal
    readonly togetherMax?: number
  },
): Promise<ImportOutcome<R>> {
  const { write, onWritten, signal, togetherMax = bundleRecords } = options
  // One bundle in flight, one that waits, and one that is being sealed.
  const recordsMax = 3 * togetherMax
  const waiting: { readonly record: R; readonly sent: Promise<PromiseSettledResult<Written>> }[] = []
  let [written, duplicates, bytes] = [0, 0, 0]
  let last: string | undefined
  let failed: ImportOutcome<R>['failed']
  const settleFirst = async (): Promise<void> => {
    const { record, sent } = waiting.shift()!
    bytes -= record.size
    const result = await sent
    if (result.status === 'rejected') {
      failed ??= { record, error: result.reason as unknown }
      return
    }
    if (result.value.duplicate) {
      duplicates++
    } else {
      written++
      last = result.value.position
    }
    await onWritten(record, failed !== undefined)
  }
  const goesOn = (): boolean => failed === undefined && !signal.aborted
  let unread: unknown
  try {
    for await (const group of records) {
      for (let from = 0; from < group.length && goesOn();) {
        // The first record is sent alone. It may have to put an envelope on the log, and the others would overtake it.
        const isFirst = written + duplicates === 0 && waiting.length === 0
        const countMax = isFirst ? 1 : togetherMax
        const { together, size } = fitting(group.slice(from, from + countMax))
        while (waiting.length > 0 && (waiting.length + together.length > recordsMax || bytes + size > bytesMax)) {
          await settleFirst()
        }
        if (!goesOn()) break
        // In one tick of the event loop, so that the SDK keeps their order.
        for (const record of together) {
          waiting.push({ record, sent: Promise.allSettled([write(record)]).then(([result]) => result) })
        }
        bytes += size
        from += together.length
        if (isFirst) await settleFirst()
      }
      if (!goesOn()) break
    }
  } catch (error) {
    unread = error
  }
  while (waiting.length > 0) await settleFirst()
  // The signal also ends the reading with an error.
  if (unread !== undefined && !signal.aborted) failed ??= { record: undefined, error: unread }
  return { written, duplicates, last, failed, interrupted: signal.aborted }
}

/** The first records that may wait together within the limits, at least one. */
function fitting<R extends ImportRecord>(records: readonly R[]): { together: readonly R[]; size: number } {
  let [count, size] = [0, 0]
  for (const record of records) {
    if (count > 0 && size + record.size > bytesMax) break
    size += record.size
    count++
  }
  return { together: records.slice(0, count), size }
}
