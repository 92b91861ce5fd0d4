/**
 * Rewrites the records of a namespace in their new form, while others write (docs/coding/migrations.md).
 *
 * Invariant: each rewrite reads again and writes under a condition. So it loses no other write, and brings no
 * erased record back. No progress is stored, because the records show what is left.
 */
import type { Attribution, Cipherlog, Listed, Value } from '@cipherlog/client'
import { isProblemOfValue, Kv, withDeadline } from '@cipherlog/client/stored-data'
import { errorCode } from '@cipherlog/core'
import { checkArgument, checkOptions } from '@cipherlog/operator/schema'
import { encodedAlone } from '@cipherlog/value/content'
import { plainKv } from '../handle.ts'
import { declarationsOf } from '../schema/declarations.ts'
import { checkSchema, type CheckedSchema } from '../schema/define-schema.ts'
import type { Schema } from '../schema/types.ts'
import { dataOptionKinds, isOfFile, listAll, recordsPerProgress, type DataOptions } from './check-data.ts'
import { Findings, type DataFindings } from './findings.ts'
import { BackfillFault, newFormOf } from './new-form.ts'

/** The result of {@link backfill}. Each record of `problems` still has its old form. */
export interface BackfillReport extends DataFindings {
  readonly records: number
  readonly rewritten: number
}

type Place = Pick<Listed, 'name' | 'partition' | 'position'>

/** The rewrites that are under way at one time. They fill a few bundles. */
const [rewritesMax, rewriteBytesMax] = [1024, 32 * 2 ** 20]

/** The errors that are about one record, beside those of its function and its value. */
const codesOfRecord = new Set([
  'ERR_NOT_UNIQUE',
  'ERR_SCHEMA_VALUE',
  'ERR_REJECTED_CHANGED',
  'ERR_TRANSACTION_CONFLICT',
  'ERR_RULE_BROKEN',
  'ERR_RULE_ERASED',
])

/**
 * Writes the result of a namespace's `backfill` to every record that it changes. Each keeps its subject and its lifetime, as in `update`.
 * Run it once the old version has stopped. If the call ends early, repeat it. A backfill is no erasure: a removed field stays in the history
 * until a retention drops it. Each rewritten record gets a new writer, time and position, so an earlier `ifPosition` fails.
 * @param log - a connection that can read and write the namespace. Consumers see each rewrite as a put of its client.
 * @throws RangeError if the namespace declares no backfill; otherwise as `list` and `update`. A refused record is only reported.
 */
export async function backfill(
  log: Cipherlog,
  schema: Schema,
  namespace: string,
  options: DataOptions = {},
): Promise<BackfillReport> {
  checkArgument('the namespace', namespace, 'string')
  checkOptions('backfill', options, dataOptionKinds)
  const checked = checkSchema(schema)
  if (checked.namespaces.get(namespace)?.backfill === undefined)
    throw new RangeError(`the schema declares no backfill for ${namespace}`)
  return withDeadline(log.clock, options, (deadline) =>
    rewriteAll(log, checked, namespace, {
      signal: deadline?.signal,
      onProgress: options.onProgress,
      onRecord: options.onRecord,
    }),
  )
}

type RewriteOptions = Omit<DataOptions, 'timeoutMs'>

interface Rewrite {
  /** @returns the new value of a listed record, or undefined if it needs no rewrite. @throws BackfillFault */
  readonly plan: (record: Listed) => Value | undefined
  /** @returns undefined if nothing was written. */
  readonly run: (record: Place) => Promise<unknown>
}

/** No person has made a rewrite, and it must not be put down to the author of the earlier value. */
const attributionOf = ({ namespaces }: CheckedSchema, namespace: string, reason: string): Attribution =>
  namespaces.get(namespace)!.attributed === true ? { by: 'backfill', reason } : {}

export function rewriteAll(
  log: Cipherlog,
  schema: CheckedSchema,
  namespace: string,
  options: RewriteOptions,
): Promise<BackfillReport> {
  const fill = schema.namespaces.get(namespace)!.backfill!
  // The fields that the validator strips are already stored, so they are no news.
  const declarations = declarationsOf(schema, () => undefined)
  return rewriteEach(log, namespace, options, {
    plan: ({ value }) => newFormOf(fill, value),
    run(record) {
      const change = (value: Value | undefined) => (value === undefined ? undefined : newFormOf(fill, value))
      const kv = Kv.declare(plainKv(log, namespace, record.partition), declarations)
      return kv.update(record.name, change, { signal: options.signal, ...attributionOf(schema, namespace, 'new form') })
    },
  })
}

/** Gives the declared expiry to each record that has none. Its value and its subject stay. */
export function expireAll(
  log: Cipherlog,
  schema: CheckedSchema,
  namespace: string,
  options: RewriteOptions,
): Promise<BackfillReport> {
  const [{ expiresIn }, { signal }] = [schema.namespaces.get(namespace)!, options]
  return rewriteEach(log, namespace, options, {
    plan: ({ value, expiresAt }) => (expiresAt === undefined ? value : undefined),
    async run({ name, partition }) {
      const kv = Kv.declare(plainKv(log, namespace, partition), new Map(), { isExact: true })
      // An `update` could not leave alone a record that has got an expiry since the list.
      for (;;) {
        const read = await kv.get(name, { signal })
        if (read === undefined || read.expiresAt !== undefined) return undefined
        try {
          return await kv.put(name, read.value, {
            ...(read.withoutSubject ? { subject: null } : { subjectId: read.subjectId }),
            expiresIn,
            ...attributionOf(schema, namespace, 'declared expiry'),
            ifPosition: read.position,
            signal,
          })
        } catch (error) {
          if (errorCode(error) !== 'ERR_REJECTED_CHANGED') throw error
        }
      }
    },
  })
}

async function rewriteEach(
  log: Cipherlog,
  namespace: string,
  { signal, onProgress, onRecord }: RewriteOptions,
  { plan, run }: Rewrite,
): Promise<BackfillReport> {
  const findings = new Findings(namespace, onRecord)
  const report = { records: 0, rewritten: 0 }
  const noteRefusal = (error: unknown, record: Place): void => {
    if (error instanceof BackfillFault) findings.note('backfill-fails', error.message, record)
    else if (isOfRecord(error)) findings.note('write-refused', errorCode(error) ?? (error as Error).name, record)
    else throw error
  }
  const rewrite = async (record: Place) => {
    try {
      if ((await run(record)) !== undefined) report.rewritten++
    } catch (error) {
      noteRefusal(error, record)
    }
  }

  const running: { readonly done: Promise<void>; readonly bytes: number }[] = []
  let runningBytes = 0
  try {
    for await (const record of listAll(log, namespace, findings, signal)) {
      if (isOfFile(record)) continue
      if (++report.records % recordsPerProgress === 0)
        onProgress?.({ work: 'backfill', namespace, records: report.records })
      let next: Value | undefined
      try {
        next = plan(record)
      } catch (error) {
        noteRefusal(error, record)
      }
      if (next === undefined) continue
      const [done, bytes] = [rewrite(record), encodedAlone(next).length + encodedAlone(record.value).length]
      // The loop throws the error when its turn comes.
      done.catch(() => undefined)
      running.push({ done, bytes })
      runningBytes += bytes
      while (running.length >= rewritesMax || runningBytes > rewriteBytesMax) {
        await running[0]!.done
        runningBytes -= running.shift()!.bytes
      }
    }
    await Promise.all(running.map(({ done }) => done))
  } finally {
    // No write of this call may begin after it has ended.
    await Promise.allSettled(running.map(({ done }) => done))
  }
  onProgress?.({ work: 'backfill', namespace, records: report.records })
  return { ...report, ...findings.split() }
}

function isOfRecord(error: unknown): boolean {
  if (error instanceof TypeError || error instanceof RangeError || isProblemOfValue(error)) return true
  return codesOfRecord.has(errorCode(error) ?? '')
}
