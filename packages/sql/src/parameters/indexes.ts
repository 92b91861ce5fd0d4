/**
 * Knows which expressions have an index. An index on mixed spellings has the order of their texts, so it gets a twin in the order
 * of their times when a query first needs one. SQLite maintains and erases a twin as it does any other index.
 */
import { toHex, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { foldCase } from '../columns.ts'
import type { Connection } from '../connection.ts'
import { quoted } from '../query.ts'
import { tokensOf, unquoted } from '../tokens.ts'
import { convertedSql } from './conversions.ts'
import type { Source } from './forms.ts'
import { parseIndex } from './parser.ts'
import { withoutCollation, type Expression, type Span } from './syntax.ts'

interface Key {
  readonly sql: string
  readonly words: string
  /** Its collation and direction. */
  readonly order: string
  /** The key in the newest twin, if it differs. */
  converted?: string
}

interface Index {
  readonly name: string
  readonly keys: readonly Key[]
  /** The terms of a partial index's condition. `notNull` has the words of the expression in a term `… is not null`. */
  readonly terms: readonly { readonly sql: string; readonly notNull: string | undefined }[]
}

/** Equal for two ways of writing one expression. It leaves out parentheses, and the tables before columns. */
function wordsOf(sql: string): string {
  const tokens = tokensOf(sql).map(({ text }) => text)
  return tokens
    .filter((text, i) => !['(', ')', '.'].includes(text) && tokens[i + 1] !== '.')
    .map((text) => (text.startsWith("'") ? text : foldCase(unquoted(text))))
    .join(' ')
}

const termsOf = (node: Expression): readonly Expression[] =>
  node.kind === 'call' && node.word === 'and' ? node.operands.flatMap(termsOf) : [node]

/** The operand of `is not null`. */
function notNullIn(node: Expression): Expression | undefined {
  const [value, other] = node.kind === 'call' && node.word === 'is not' ? node.operands : []
  return other === undefined || (other.kind === 'literal' && other.value === null) ? value : undefined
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
    return this.#find(source).some(([, key]) => key.converted !== undefined)
  }

  /** Whether an index serves a query with conversions as it would serve the written one. */
  servesConversions(table: string, index: string): boolean {
    const found = this.#of(table).find(({ name }) => foldCase(name) === index)
    return found?.terms.length === 0 && found.keys.every(({ converted }) => converted === undefined)
  }

  /** @param conversion - of the whole source, whose text may have conversions of its own. */
  addTwins(source: Source, conversion?: 'instant'): void {
    for (const [{ name, keys, terms }, key] of this.#find(source)) {
      const sql = source.sql.includes(' _converted(') ? source.sql : key.sql
      // When SQLite merges a subquery, it names the collation of each computed column, and an index must then do so too.
      const isMerged = conversion !== undefined && source.isResult === true && !key.sql.startsWith('"')
      const converted = convertedSql(isMerged ? `(${sql}) collate binary` : sql, conversion)
      if (converted === key.sql || converted === key.converted) continue
      const twins = keys.map((each) => (each === key ? converted : (each.converted ?? each.sql)))
      // SQLite concludes from a comparison only that its own operands are not null, and accepts either side of an `or`.
      const conditions = terms.map(({ sql, notNull }) =>
        [sql, ...twins.filter((_, i) => keys[i]!.words === notNull).map((each) => `(${each}) notnull`)].join(' or '),
      )
      const where = terms.length === 0 ? '' : `where (${conditions.join(') and (')})`
      const digest = toHex(sha256(utf8(wordsOf(twins.join())))).slice(0, 8)
      this.#connection.alter(`create index if not exists ${quoted(`_times ${digest} ${name}`)}
        on ${quoted(source.table)} (${twins.map((sql, i) => `(${sql}) ${keys[i]!.order}`).join()}) ${where}`)
      key.converted = converted
    }
  }

  #of(table: string): readonly Index[] {
    if (!this.#byTable.has(table)) this.#byTable.set(table, this.#read(table))
    return this.#byTable.get(table)!
  }

  #find({ table, through, sql }: Source): (readonly [Index, Key])[] {
    if (through.length > 0) return []
    const words = wordsOf(sql).replaceAll(/_converted | , 'argument'/g, '')
    return this.#of(table).flatMap((index) =>
      index.keys.filter((key) => key.words === words).map((key) => [index, key] as const),
    )
  }

  #read(table: string): Index[] {
    const indexes = this.#connection.prepare(`select name, sql from temp.pragma_index_list(?)
      left join (select type, name, sql from main.sqlite_schema union all select type, name, sql from temp.sqlite_schema) using (name)
      where name not glob '_times *' and type is not 'trigger'`)
    const columns = this.#connection.prepare('select name, coll, "desc" from temp.pragma_index_xinfo(?) where key')
    // The index of a primary key or of a unique column has no statement.
    return (indexes.all(table) as { name: string; sql: string | null }[]).map(({ name, sql: statement }) => {
      const parsed = statement === null ? undefined : parseIndex(statement)
      const textOf = ({ start, end }: Span): string => `(${statement!.slice(start, end)})`
      const keys = (columns.all(name) as { name: string | null; coll: string; desc: number }[]).map((column, i) => {
        const sql = column.name === null ? textOf(withoutCollation(parsed!.keys[i]!)) : quoted(column.name)
        // SQLite reads the value of an expression from an index only if the key names no collation.
        const collation = column.name === null && column.coll === 'BINARY' ? '' : `collate ${column.coll}`
        return { sql, words: wordsOf(sql), order: `${collation}${column.desc ? ' desc' : ''}` }
      })
      const terms = (parsed?.where ? termsOf(parsed.where) : []).map((term) => {
        const value = notNullIn(term)
        return { sql: textOf(term), notNull: value && wordsOf(textOf(value)) }
      })
      return { name, keys, terms }
    })
  }
}
