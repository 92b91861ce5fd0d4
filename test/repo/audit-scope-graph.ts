/** The sources that an entry loads, which docs/reference/audit-scope.md lists for the offline verifiers. */
import { posix } from 'node:path'
import ts from 'typescript'
import type { Sources } from './audit-scope.ts'

type Targets = string | Readonly<Record<string, string>>

/** The parts of a package.json that resolve imports. */
export interface Manifest {
  readonly exports?: Readonly<Record<string, Targets>>
  readonly imports?: Readonly<Record<string, Targets>>
}

/**
 * The sources that `entry` can load in any runtime: by a value import, by `import()`, or as the file of a worker.
 * `import { type X }` counts, because it loads the module. Throws if an import of the project's own code leads to no source.
 */
export function loadedBy(entry: string, sources: Sources, manifestOf: (name: string) => Manifest): string[] {
  const loaded = new Set([entry])
  for (const path of loaded) {
    const text = sources.get(path)
    if (text === undefined) throw new Error(`${entry} loads ${path}, which is not a source`)
    for (const from of specifiersIn(path, text))
      for (const target of resolve(from, path, manifestOf)) loaded.add(target)
  }
  return [...loaded].toSorted()
}

function specifiersIn(path: string, text: string): string[] {
  const found: string[] = []
  const add = (from: ts.Node | undefined): void => {
    if (from !== undefined && ts.isStringLiteralLike(from)) found.push(from.text)
  }
  // The file of a worker has another name in the bundle, so the call itself takes a variable.
  const startsWorker = text.includes('new Worker(')
  const visit = (node: ts.Node): void => {
    if (ts.isImportDeclaration(node)) {
      if (node.importClause?.isTypeOnly !== true) add(node.moduleSpecifier)
    } else if (ts.isExportDeclaration(node)) {
      if (!node.isTypeOnly) add(node.moduleSpecifier)
    } else if (ts.isCallExpression(node) && node.expression.kind === ts.SyntaxKind.ImportKeyword) add(node.arguments[0])
    else if (startsWorker && ts.isStringLiteral(node) && /^\.\.?\/.*\.ts$/.test(node.text)) add(node)
    else ts.forEachChild(node, visit)
  }
  visit(ts.createSourceFile(path, text, ts.ScriptTarget.Latest))
  return found
}

/** The files behind a specifier under all conditions. Libraries, Node's modules and JSON have none. */
function resolve(from: string, importer: string, manifestOf: (name: string) => Manifest): string[] {
  if (from.endsWith('.json')) return []
  if (from.startsWith('.')) return [posix.join(posix.dirname(importer), from)]
  const filesOf = (name: string, targets: Targets | undefined): string[] => {
    if (targets === undefined) throw new Error(`${importer} imports ${from}, which its package does not offer`)
    return (typeof targets === 'string' ? [targets] : Object.values(targets)).map((to) =>
      posix.join('packages', name, to),
    )
  }
  const own = importer.split('/')[1]!
  if (from.startsWith('#')) return filesOf(own, manifestOf(own).imports?.[from])
  const [, name, subpath] = /^@cipherlog\/([^/]+)(.*)$/.exec(from) ?? []
  if (name === undefined) return []
  const { exports } = manifestOf(name)
  return filesOf(name, exports?.[`.${subpath}`] ?? exports?.['./*']).map((file) => file.replace('*', subpath!.slice(1)))
}
