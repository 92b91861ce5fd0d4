/** Describes the tables and views that a query names. A catalog holds for one schema. All names are in lower case. */
import { foldCase, type Column, type DeclaredColumns } from './columns.ts'
import type { Connection } from './connection.ts'
import type { Form } from './parameters/forms.ts'
import { quoted } from './query.ts'
import { tokensOf, unquoted } from './tokens.ts'
import type { TextIndexes } from './words.ts'

interface Description {
  readonly columns: readonly {
    readonly name: string
    readonly form: Form
    readonly isHidden: boolean
    readonly collation: string | undefined
  }[]
  /** Undefined for the tables and functions of SQLite itself. */
  readonly schema: string | undefined
  /** It is neither a view, nor a virtual table, nor a part of one, so it can have triggers. */
  readonly isOrdinary: boolean
  readonly viewSql: string | undefined
}

interface SchemaObject {
  readonly schema: string
  readonly type: string
  readonly name: string
  readonly sql: string
}

/** The names of the objects that a view makes for a namespace. */
const ownName = /^(?:search|_keys|_gone|_delete|_index|_unindex|_note_\w+) (.+)/

/** Whether a name means one of SQLite's functions that read JSON as a table, unless the view has such a table. */
export const isJsonTable = (name: string): boolean => /^jsonb?_(?:each|tree)$/.test(name)

export class Catalog {
  readonly #db: Pick<Connection, 'prepare'>
  readonly #objects: readonly SchemaObject[]
  readonly #descriptions = new Map<string, Description>()

  constructor(db: Pick<Connection, 'prepare'>) {
    const objectsIn = (schema: string) =>
      `select '${schema}' schema, type, lower(name) name, sql from ${schema}.sqlite_schema where type != 'index'`
    this.#db = db
    this.#objects = db.prepare(`${objectsIn('temp')} union all ${objectsIn('main')}`).all() as unknown as SchemaObject[]
  }

  describe(table: string, declared: DeclaredColumns): Description {
    const known = this.#descriptions.get(table)
    if (known !== undefined) return known
    const object = this.#find(table)
    const own = [...declared].find(([namespace]) => foldCase(namespace) === table)?.[1]
    const isVirtual = object?.sql.startsWith('CREATE VIRTUAL') ?? true
    const listed = this.#db.prepare('select type from temp.pragma_table_list(?) where schema = ?')
    const isOrdinary = !table.startsWith('sqlite_') && listed.get(table, object?.schema ?? '')?.['type'] === 'table'
    const hasCollations = isOrdinary && /\bcollate\b/i.test(object!.sql)
    const stored = this.#db.prepare('select lower(name) name, type, hidden from temp.pragma_table_xinfo(?)').all(table)
    const columns = (stored as { name: string; type: string; hidden: number }[]).map(({ name, type, hidden }) => {
      // A trigger may have copied times into a table of the application, whatever the type of their column.
      const other = /int|real|floa|doub/i.test(type)
        ? 'number'
        : isVirtual && (hidden === 1 || !object)
          ? 'text'
          : 'unknown'
      const collation = hasCollations ? this.#collationOf(table, name) : undefined
      return { name, form: (own && formOfOwn(name, own)) ?? other, isHidden: hidden === 1, collation }
    })
    const description = {
      columns,
      schema: object?.schema,
      isOrdinary,
      viewSql: object?.type === 'view' ? object.sql : undefined,
    }
    if (columns.length > 0) this.#descriptions.set(table, description)
    return description
  }

  has(table: string): boolean {
    return this.#find(table) !== undefined
  }

  /** Whether the records of a namespace can decide the rows of a table. */
  dependsOn(table: string, namespace: string): boolean {
    const owner = ownName.exec(table)?.[1] ?? table
    if (this.#find(`_keys ${owner}`) !== undefined) return owner === namespace
    if (this.#find(table) === undefined) return false
    // FTS5 keeps an index in tables of its own, which have the words of all tenants.
    if (/^search (.+)_(?:config|content|data|docsize|idx)$/.exec(table)?.[1] === namespace) return true
    // A table of the application gets its rows from triggers, or as the content of a virtual table, possibly through views.
    return this.#objects
      .filter(({ name, sql }) => !ownName.test(name) && !sql.startsWith('CREATE TABLE'))
      .some(({ sql }) =>
        tokensOf(sql).some(({ text }) => foldCase(unquoted(text)).replace(ownName, '$1') === namespace),
      )
  }

  /** Whether a table is an index of the option `search`. */
  isSearchIndex(table: string): boolean {
    return table.startsWith('search ') && this.textIndexesAmong(new Set([table])).ofSearch
  }

  /** Whose text indexes these tables include. @param tables - default: all. */
  textIndexesAmong(tables?: ReadonlySet<string>): TextIndexes {
    const indexes = this.#objects.filter(
      ({ name, sql }) => /^CREATE VIRTUAL.*\bfts\d\b/is.test(sql) && (tables?.has(name) ?? true),
    )
    return {
      ofSearch: indexes.some(({ name }) => ownName.test(name)),
      ofSchema: indexes.some(({ name }) => !ownName.test(name)),
    }
  }

  /** No pragma names the collation of a column, but a compound takes that of its first select. */
  #collationOf(table: string, column: string): string | undefined {
    const rows = `select ${quoted(column)} x from ${quoted(table)} where false union all select 'a'`
    const found = this.#db.prepare(`select x = 'A' nocase, x = 'a ' rtrim from (${rows})`).get()!
    return Object.keys(found).find((name) => found[name] === 1)
  }

  #find(table: string): SchemaObject | undefined {
    return this.#objects.find(({ type, name }) => type !== 'trigger' && name === table)
  }
}

function formOfOwn(name: string, declared: readonly Column[]): Form | undefined {
  const type = declared.find((each) => foldCase(each.name) === name)?.type
  if (type !== undefined) return type === 'integer' || type === 'real' ? 'number' : type
  if (name === 'time' || name === 'expires') return 'milliseconds'
  return ['name', 'tags', 'partition', 'value', 'position'].includes(name) ? 'text' : undefined
}
