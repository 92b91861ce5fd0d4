/** The tables of a view without a cluster, and the ways in which programs spell a time. */
import { systemClock } from '@cipherlog/core'
import type { Value } from '@cipherlog/value/content'
import { declaredColumns } from '../columns.ts'
import { Database } from '../database.ts'
import { checkQuery } from '../query.ts'
import type { ColumnType, SqlParameter, SqlValue } from '../types.ts'
import { Store } from '../store.ts'

export const [hourMs, dayMs] = [3_600_000, 86_400_000]

const iso = (ms: number): string => new Date(ms).toISOString()

export const spell = {
  iso,
  go: (ms: number) => iso(ms).replace(/\.?0*Z/, 'Z'),
  python: (ms: number) => iso(ms).replace('T', ' ').replace('Z', '000+00:00'),
  tokyo: (ms: number) => iso(ms + 9 * hourMs).replace('Z', '000+09:00'),
  postgres: (ms: number) =>
    iso(ms - 8 * hourMs)
      .replace('T', ' ')
      .replace('Z', '-08'),
  seconds: (ms: number) => iso(ms).slice(0, 19).replace('T', ' '),
  day: (ms: number) => iso(ms).slice(0, 10),
}

/** A view of the namespace `trips`. It continues with a file that has the tables. */
export function openTrips(types: Readonly<Record<string, ColumnType>> = {}, schema = '', file?: string) {
  const warnings: string[] = []
  const database = new Database(file, ({ code }) => void warnings.push(code))
  const columns = declaredColumns(['trips'], { columns: { trips: types } })
  const store = new Store(database, systemClock)
  const layouts = [{ namespace: 'trips', isLog: false, columns: columns.get('trips')! }]
  const reset = (): void => store.reset(layouts, schema, 'basis')
  if (store.state.basis === undefined) reset()
  else store.resume(layouts)
  const rows = (text: string, ...parameters: SqlParameter[]): (readonly SqlValue[])[] => {
    const found: (readonly SqlValue[])[] = []
    database.select(checkQuery(text, parameters, columns), (row) => found.push(row), undefined, 'all')
    return found
  }
  return {
    database,
    store,
    columns,
    warnings,
    reset,
    rows,
    cells: (text: string, ...parameters: SqlParameter[]): SqlValue[] => rows(text, ...parameters).flat(),
    put: (name: string, value: Value, time = 0, expires?: number, partition?: string): void => {
      const record = {
        name,
        value,
        ...(partition !== undefined && { partition }),
        position: 'log#1.0',
        client: new Uint8Array(16),
      }
      store.change(() => store.tables.get('trips')!.put({ key: (partition ?? '') + name, record, time, expires }))
    },
    remove: (name: string): void => store.change(() => store.tables.get('trips')!.remove(name)),
    [Symbol.dispose]: (): void => database.close(),
  }
}
