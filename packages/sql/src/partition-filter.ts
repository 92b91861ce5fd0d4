/**
 * Confines a statement to one partition (docs/internals/design.md "SQL views").
 *
 * An authorizer could not filter rows. But SQLite looks for a name among the common tables first,
 * unless the name has a schema. So each word of the statement becomes a common table: a namespace has the rows of the partition,
 * or all rows if it is shared, and any other word cannot be read.
 *
 * Invariant: no row escapes through a mistake of the planner. A stored table that it has overlooked is filtered, or fails the statement.
 */
import type { CipherlogError } from '@cipherlog/core'
import { isJsonTable, type Catalog } from './catalog.ts'
import { foldCase, type DeclaredColumns } from './columns.ts'
import type { Connection } from './connection.ts'
import { parse } from './parameters/parser.ts'
import { quoted, sqlError } from './query.ts'
import { tokensOf, unquoted } from './tokens.ts'

/** @param name - in lower case. */
export const isNamespace = (name: string, declared: DeclaredColumns): boolean =>
  [...declared.keys()].some((namespace) => foldCase(namespace) === name)

export const cannotFilter = (what: string): CipherlogError =>
  sqlError(`A query with a partition cannot filter ${what}; read only the tables of namespaces, by their plain names.`)

export class PartitionFilter {
  readonly #connection: Connection
  readonly #catalog: Catalog
  readonly #schemas: ReadonlySet<unknown>
  readonly #indexed = new Set<string>()

  constructor(connection: Connection, catalog: Catalog) {
    this.#connection = connection
    this.#catalog = catalog
    const schemas = connection.prepare('select lower(name) name from temp.pragma_database_list').all()
    this.#schemas = new Set(['temp', ...schemas.map(({ name }) => name)])
  }

  /** Lets a query find the rows of its partition without reading the others. Views without such queries do not pay for it. */
  addIndex(table: string, declared: DeclaredColumns): void {
    if (this.#indexed.has(table)) return
    const isLog = this.#catalog.describe(table, declared).columns[1]!.name === 'tags'
    this.#connection.alter(
      `create index if not exists main.${quoted(`_partition ${table}`)} on ${quoted(table)} (partition${isLog ? '' : ', name'})`,
    )
    this.#indexed.add(table)
  }

  /**
   * The statement with the filter. The SQL function `_partition` names the partition, so one statement serves all tenants.
   * @param isFenced - the rows of the partition are copied first. Otherwise SQLite can use every index, but may evaluate a
   *   condition on a row of another partition before it discards that row.
   * @throws CipherlogError `ERR_SQL`; NotUnderstood
   */
  apply(text: string, declared: DeclaredColumns, isFenced: boolean, shared: readonly string[] = []): string {
    const tokens = tokensOf(text)
    // SQLite also takes a text in single quotes for a name.
    const names = tokens.map((each) => foldCase(unquoted(each.text)))
    const schema = names.find((name, i) => this.#schemas.has(name) && tokens[i + 1]?.text === '.')
    if (schema !== undefined) throw cannotFilter(`a name with ${schema} before a dot`)
    // These already hide the tables of their names in the whole statement.
    const own = new Set(parse(text).commonTables!.map(({ name }) => name))
    const filtered = (name: string): string => {
      const rows = `select * from main.${quoted(name)}`
      if (shared.includes(name)) return `not materialized (${rows})`
      return isFenced
        ? `materialized (${rows} where partition in (_partition(0), _partition(1)))`
        : `not materialized (${rows} where partition = _partition(0))`
    }
    const tables = [...new Set(names.filter((_, i) => /^[^\d?]/.test(tokens[i]!.text)))]
      .filter((name) => !own.has(name) && !(isJsonTable(name) && !this.#catalog.has(name)))
      .map((name) => `${quoted(name)} as ${isNamespace(name, declared) ? filtered(name) : unreadable}`)
    const first = names.findIndex((name) => !['explain', 'query', 'plan'].includes(name))
    const hasWith = names[first] === 'with'
    const { start } = tokens[first + (hasWith ? 1 + Number(/^recursive$/i.test(tokens[first + 1]!.text)) : 0)]!
    return `${text.slice(0, start)} ${hasWith ? `${tables.join()},` : `with ${tables.join()}`} ${text.slice(start)}`
  }
}

/** SQLite resolves a common table only where it is read, and no database has this name. */
const unreadable = '(select * from "a query with a partition"."can read only namespaces")'
