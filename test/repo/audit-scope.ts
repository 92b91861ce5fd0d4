/** The rules for docs/reference/audit-scope.md: which sources the page must name, and how its sizes are counted. */
import { posix } from 'node:path'
import ts from 'typescript'

/** The texts of the sources, by their paths from the repository's root. */
export type Sources = ReadonlyMap<string, string>

export const pagePath = 'docs/reference/audit-scope.md'

/** Whatever a source takes from these libraries is a primitive. */
const libraries =
  /^(?:@noble\/|@hpke\/|(?:age-encryption|aws4|mcl-wasm|merkletreejs|node-seal|pkcs11js|snarkjs)(?:\/|$))/

/** These exports of `node:crypto` take no key. They serve for checksums and random names in many sources. */
const keyless: ReadonlySet<string> = new Set([
  'createHash',
  'hash',
  'randomBytes',
  'randomInt',
  'randomUUID',
  'timingSafeEqual',
  'X509Certificate',
])

/** A source that takes one of these from `@cipherlog/crypto/hash` builds a derivation or a commitment of its own. */
const buildingBlocks = /\b(?:hedged|hmacSha256|labelledMac|poseidon)\b/

/** Stands for all exports of a module: a default import, a namespace, or a call that loads it. */
const everything = '*'

/** True for native sources, circuits, the modules of the crypto package, and other modules that use a primitive. */
export function mustBeNamed(path: string, text: string): boolean {
  if (!path.endsWith('.ts')) return true
  if (path.startsWith('packages/crypto/') && !path.endsWith('/index.ts')) return true
  // Parsing all sources would take much longer.
  if (!/crypto|@noble|@hpke|age-encryption|aws4|mcl-wasm|merkletreejs|node-seal|pkcs11js|snarkjs/.test(text))
    return false
  return (
    /\bcrypto\.subtle\b/.test(text) ||
    valuesImportedBy(path, text).some(
      ([from, name]) =>
        libraries.test(from) ||
        (/^(?:node:)?crypto$/.test(from) && !keyless.has(name)) ||
        (from === '@cipherlog/crypto/hash' && buildingBlocks.test(name === everything ? text : name)),
    )
  )
}

/** The sources that the page must name and does not. A link to a folder names none of its files. */
export function unnamedSources(page: string, sources: Sources): string[] {
  const named = new Set(pathsIn(page))
  return [...sources].filter(([path, text]) => !named.has(path) && mustBeNamed(path, text)).map(([path]) => path)
}

/** The targets of the relative links in a part of the page, from the repository's root. */
export function pathsIn(text: string): string[] {
  return [...text.matchAll(/\]\((?!\w+:)([^)#\s]+)/g)].map(([, target]) =>
    posix.join(posix.dirname(pagePath), target!).replace(/\/$/, ''),
  )
}

export interface Size {
  /** The line of the page, counted from 1. */
  readonly line: number
  readonly stated: number
  readonly counted: number
}

/**
 * The cells of all columns called `lines`. Each counts the files and folders that the cell before it links. A row that links
 * nothing there is a total, which counts each file of the rows above it once.
 */
export function sizesIn(page: string, sources: Sources): Size[] {
  const sizes: Size[] = []
  let [column, inTable] = [-1, [] as string[]]
  for (const [i, row] of page.split('\n').entries()) {
    const cells = row.split('|').map((cell) => cell.trim())
    if (!row.startsWith('|') || cells.includes('lines')) [column, inTable] = [cells.indexOf('lines'), []]
    else if (column > 0 && !row.startsWith('| ---')) {
      const linked = pathsIn(cells[column - 1]!)
      inTable.push(...linked)
      const stated = Number(cells[column]!.replaceAll(',', ''))
      sizes.push({ line: i + 1, stated, counted: countLines(linked.length > 0 ? linked : inTable, sources) })
    }
  }
  return sizes
}

/** A size may be wrong by a quarter or by 50 lines, so that an ordinary commit need not touch the page. */
export function isNearEnough({ stated, counted }: Omit<Size, 'line'>): boolean {
  return counted > 0 && Math.abs(stated - counted) <= Math.max(50, stated / 4)
}

/** A size as the page writes it: with two significant digits, and in tens at least. */
export function rounded(lines: number): string {
  return Math.max(10, Number((Math.round(lines / 10) * 10).toPrecision(2))).toLocaleString('en-US')
}

/** The lines of the sources that are among these files, or in these folders. */
export function countLines(paths: readonly string[], sources: Sources): number {
  let lines = 0
  for (const [file, text] of sources) {
    if (paths.some((path) => file === path || file.startsWith(`${path}/`))) lines += text.split('\n').length - 1
  }
  return lines
}

/** Each value that a source imports or exports again, with the module that it comes from. */
function valuesImportedBy(path: string, text: string): [from: string, name: string][] {
  const found: [string, string][] = []
  const add = (from: ts.Node | undefined, names?: ts.NamedImportBindings | ts.NamedExportBindings): void => {
    if (from === undefined || !ts.isStringLiteralLike(from)) return
    if (names === undefined || !('elements' in names)) found.push([from.text, everything])
    else {
      for (const { isTypeOnly, propertyName, name } of names.elements) {
        if (!isTypeOnly) found.push([from.text, (propertyName ?? name).text])
      }
    }
  }
  const visit = (node: ts.Node): void => {
    if (ts.isImportDeclaration(node) && node.importClause?.isTypeOnly !== true) {
      add(node.moduleSpecifier, node.importClause?.name === undefined ? node.importClause?.namedBindings : undefined)
    } else if (ts.isExportDeclaration(node) && !node.isTypeOnly) add(node.moduleSpecifier, node.exportClause)
    else if (ts.isCallExpression(node) && /^import$|require|getBuiltinModule/i.test(node.expression.getText(tree))) {
      add(node.arguments[0])
    }
    ts.forEachChild(node, visit)
  }
  const tree = ts.createSourceFile(path, text, ts.ScriptTarget.Latest)
  visit(tree)
  return found
}
