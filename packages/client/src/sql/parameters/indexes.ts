/**
 * Knows which expressions have an index. An index on mixed spellings has the order of their texts, so it gets a twin in the order
 * of their times when a query first needs one. SQLite maintains and erases a twin as it does any other index.
 */
import { foldCase } from '../columns.ts'
import type { Connection } from '../connection.ts'
import { quoted } from '../query.ts'
import { tokensOf, unquoted } from '../tokens.ts'
import { convertedSql } from './conversions.ts'
import type { Source } from './forms.ts'
import { parseIndex } from './parser.ts'
import { withoutCollation } from './syntax.ts'

interface Key {
  readonly sql: string
  readonly words: string
  /** Its collation and direction. */
  readonly order: string
  isConverted: boolean
}

interface Index {
  readonly name: string
  readonly keys: readonly Key[]
  readonly condition: string
}

/** Equal for two ways of writing one expression. It leaves out parentheses, and the tables before columns. */
function wordsOf(sql: string): string {
  const tokens = tokensOf(sql).map(({ text }) => text)
  return tokens
    .filter((text, i) => !['(', ')', '.'].includes(text) && tokens[i + 1] !== '.')
    .map((text) => (text.startsWith("'") ? text : foldCase(unquoted(text))))
    .join(' ')
}

export class Indexes {
  readonly #connection: Connection
  readonly #byTable = new Map<string, readonly Index[]>()

  constructor(connection: Connection) {
    this.#connection = connection
  }

  has(source: Source): boolean {
    return this.#find(source).length > 0
  }

  hasTwin(source: Source): boolean {
    return this.#find(source).some(([, key]) => key.isConverted)
  }

  addTwins(source: Source): void {
    for (const [{ name, keys, condition }, key] of this.#find(source)) {
      if (key.isConverted) continue
      const converted = keys.map((each) => each === key || each.isConverted)
      const twins = keys.map(
        ({ sql, order }, i) => `${convertedSql(sql, converted[i] ? 'instant' : undefined)} ${order}`,
      )
      const twin = quoted(`_times ${converted.map(Number).join('')} ${name}`)
      this.#connection.alter(
        `create index if not exists ${twin} on ${quoted(source.table)} (${twins.join()})${condition}`,
      )
      key.isConverted = true
    }
  }

  #find({ table, through, sql }: Source): (readonly [Index, Key])[] {
    if (through.length > 0) return []
    if (!this.#byTable.has(table)) this.#byTable.set(table, this.#read(table))
    const words = wordsOf(sql)
    return this.#byTable
      .get(table)!
      .flatMap((index) => index.keys.filter((key) => key.words === words).map((key) => [index, key] as const))
  }

  #read(table: string): Index[] {
    const indexes = this.#connection.prepare(`select name, sql from temp.pragma_index_list(?)
      left join (select type, name, sql from main.sqlite_schema union all select type, name, sql from temp.sqlite_schema) using (name)
      where name not glob '_times *' and type is not 'trigger'`)
    const columns = this.#connection.prepare('select name, coll, "desc" from temp.pragma_index_xinfo(?) where key')
    // The index of a primary key or of a unique column has no statement.
    return (indexes.all(table) as { name: string; sql: string | null }[]).map(({ name, sql: statement }) => {
      const parsed = statement === null ? undefined : parseIndex(statement)
      const keys = (columns.all(name) as { name: string | null; coll: string; desc: number }[]).map((column, i) => {
        const span = column.name === null ? withoutCollation(parsed!.keys[i]!) : undefined
        const sql = span === undefined ? quoted(column.name!) : `(${statement!.slice(span.start, span.end)})`
        return {
          sql,
          words: wordsOf(sql),
          order: `collate ${column.coll}${column.desc ? ' desc' : ''}`,
          isConverted: false,
        }
      })
      return { name, keys, condition: statement?.slice(parsed!.end) ?? '' }
    })
  }
}
