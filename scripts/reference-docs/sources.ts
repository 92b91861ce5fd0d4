/** Reads the comments of definitions, and writes Markdown tables. */
import { readFileSync } from 'node:fs'
import ts from 'typescript'
import { escaped } from '../command-docs.ts'

export const read = (path: string): string => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8')

export interface Member {
  readonly name: string
  /** Its doc comment, on one line. */
  readonly about: string
  /** The last `//` comment before it. */
  readonly heading: string
}

/**
 * The fields of an interface, or the strings of a union. `Type.field` names the union that is the type of a field.
 * @throws Error if a member has no doc comment.
 */
export function membersOf(path: string, declaration: string): Member[] {
  const source = read(path)
  const tree = ts.createSourceFile(path, source, ts.ScriptTarget.Latest, true)
  const found = declaration.split('.').reduce<ts.Node>((outer, name) => {
    const inner = outer.forEachChild((node) =>
      (node as ts.NamedDeclaration).name?.getText() === name ? node : undefined,
    )
    if (inner === undefined) throw new Error(`${path} does not declare ${declaration}.`)
    return inner
  }, tree)
  const { type } = found as ts.TypeAliasDeclaration
  const nodes: readonly ts.Node[] = ts.isInterfaceDeclaration(found)
    ? found.members
    : (type as ts.UnionTypeNode).types.filter(ts.isLiteralTypeNode)
  let heading = ''
  return nodes.map((node, i) => {
    const name = ts.isPropertySignature(node) ? node.name.getText() : node.getText().slice(1, -1)
    const before = source.slice(nodes[i - 1]?.end ?? found.getStart(), node.getStart())
    const about = /\/\*\*([^]*?)\*\//.exec(before)?.[1]
    if (about === undefined) throw new Error(`Give ${name} a doc comment, in ${declaration} of ${path}.`)
    heading = /^ *\/\/ (.*)/m.exec(before)?.[1] ?? heading
    return { name, about: about.replaceAll(/\n *\*?/g, '').trim(), heading }
  })
}

export const code = (text: string): string => `\`${text}\``

/** Escapes the text, and turns the paths of pages into links. */
export const prose = (text: string): string => escaped(text).replaceAll(/\bdocs\/([\w/-]+\.md)/g, '[$1](../$1)')

export function table(columns: readonly string[], rows: readonly (readonly string[])[]): string {
  const lines = [columns, columns.map(() => '---'), ...rows.map((row) => row.map(prose))]
  return lines.map((cells) => `| ${cells.join(' | ')} |`).join('\n')
}

export function memberTable(title: string, members: readonly Member[]): string {
  return table(
    [title, 'meaning'],
    members.map(({ name, about }) => [code(name), about]),
  )
}

/** One table for each heading of the members. @param level - such as `###`. */
export function memberSections(level: string, title: string, members: readonly Member[]): string[] {
  const groups = Map.groupBy(members, ({ heading }) => heading)
  return [...groups].flatMap(([heading, some]) => [`${level} ${heading}`, memberTable(title, some)])
}
