/** The tree of a `select`. It keeps only what decides where values flow, and where they are compared. Names are in lower case. */

/** Offsets in the text of the statement. */
export interface Span {
  readonly start: number
  readonly end: number
}

/**
 * A function or an operator. Operators that treat their operands alike share a name: `=` also stands for `is` and `in`, `<` for
 * `between`, `+` for all arithmetic, `and` for all logic, and `coalesce` for whatever returns one of its operands.
 */
export interface Call {
  readonly kind: 'call'
  readonly name: string
  readonly operands: readonly Expression[]
  /** These select rows or a branch, and their values go nowhere. */
  readonly conditions?: readonly Expression[]
  /** Rows are sorted or grouped by these. */
  readonly keys?: readonly Expression[]
  readonly isDistinct?: boolean
  readonly isWindow?: boolean
  /** A binary operator as it was written, or the name of a collation. */
  readonly word?: string
}

export type Term =
  | Call
  | { readonly kind: 'parameter'; readonly index: number }
  | { readonly kind: 'literal'; readonly value: string | number | null }
  | { readonly kind: 'column'; readonly table: string | undefined; readonly name: string; readonly hasSchema: boolean }
  | { readonly kind: 'row'; readonly items: readonly Expression[] }
  /** The span includes the parentheses, which `x in table` lacks. */
  | { readonly kind: 'query'; readonly query: Query; readonly isTable?: boolean }

export type Expression = Term & Span

export type Relation =
  | {
      readonly kind: 'table'
      readonly name: string
      readonly hasSchema: boolean
      readonly operands: readonly Expression[]
    }
  | { readonly kind: 'query'; readonly query: Query }
  | { readonly kind: 'joins'; readonly joins: readonly Join[] }

export interface Join {
  readonly relation: Relation & Span
  /** The relation with its alias. It is missing in `x in table`, where no alias can stand. */
  readonly span?: Span
  /** Words such as `left` and `outer`. */
  readonly kinds?: readonly string[]
  readonly alias?: string | undefined
  /** The clause `indexed by`. */
  readonly hint?: (Span & { readonly index: string }) | undefined
  readonly on?: Expression | undefined
  readonly using?: readonly string[] | 'natural' | undefined
  /** The clause `using`, or the word `natural`. */
  readonly usingSpan?: Span | undefined
}

export type Result =
  /** `span` is set if the result has no alias, but could have one. */
  | { readonly expression: Expression; readonly name: string; readonly isAlias: boolean; readonly span?: Span }
  | { readonly allOf: string | undefined; readonly span?: Span }

/** One `select` of a compound, or one row of `values`. */
export interface Select {
  readonly results: readonly Result[]
  /** The word `distinct`. */
  readonly distinct?: Span | undefined
  readonly from?: readonly Join[]
  readonly where?: Expression | undefined
  readonly having?: Expression | undefined
  readonly groups?: readonly Expression[]
  /** Undefined without the clause `window`. */
  readonly windowKeys?: readonly Expression[] | undefined
}

export interface CommonTable {
  readonly name: string
  readonly columns: readonly string[] | undefined
  readonly query: Query
}

/** One `select` of a compound, or all rows of one `values`. */
export interface Arm extends Span {
  /** It joins the arm to those before it. The first arm has `union all`. */
  readonly operator: 'union all' | 'union' | 'intersect' | 'except'
  readonly selects: readonly Select[]
}

export interface Query {
  readonly arms: readonly Arm[]
  readonly commonTables?: readonly CommonTable[]
  readonly order?: readonly Expression[]
  readonly limits?: readonly Expression[]
}

export interface IndexDefinition {
  readonly keys: readonly Expression[]
  readonly where: Expression | undefined
}

/** SQLite has accepted a statement that this code cannot follow. The message is the word at which it stopped. */
export class NotUnderstood extends Error {}

export const withoutCollation = (node: Expression): Expression =>
  node.kind === 'call' && node.name === 'collate' ? withoutCollation(node.operands[0]!) : node
