/**
 * Turns the sources into JavaScript and declarations, for applications: Node strips no types below `node_modules`.
 * Folders stay as they are, so that threads and files beside a source are found as before.
 */
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join, normalize, posix, relative } from 'node:path'
import type TS from 'typescript'
import { pathTo, root } from './entries.ts'

// Loaded from the folder that npm packs, because an installation of the prover from a git URL has no other copy.
const ts = createRequire(join(process.cwd(), 'package.json'))('typescript') as typeof TS

/** Maps an import of one of our packages to a new specifier, given the importing file. */
export type ImportOf = (specifier: string, from: string) => string

/**
 * Compiles these files and no others. Types are checked elsewhere (`npm run typecheck`).
 * @param files - sources, from the root of the repository
 * @param out - receives them under the same paths
 */
export function emit(files: readonly string[], out: string, importOf: ImportOf): void {
  const { config } = ts.readConfigFile(join(root, 'tsconfig.json'), (path) => ts.sys.readFile(path))
  const { options } = ts.parseJsonConfigFileContent(
    { ...(config as object), include: [], files: ['x.ts'] },
    ts.sys,
    root,
  )
  const paths = files.map((file) => join(root, file))
  const program = ts.createProgram(paths, {
    ...options,
    noEmit: false,
    declaration: true,
    noCheck: true,
    rootDir: root,
    outDir: out,
    // `rewrite` changes the endings. TypeScript would also wrap each computed `import()`, which hides its comments from bundlers.
    rewriteRelativeImportExtensions: false,
    verbatimModuleSyntax: false,
  })
  const rewrite = (context: TS.TransformationContext) => (file: TS.SourceFile) =>
    withImports(file, context, (specifier) => {
      if (specifier.startsWith('@cipherlog/')) return importOf(specifier, file.fileName)
      return specifier.startsWith('.') ? specifier.replace(/\.ts$/, '.js') : specifier
    })
  const declarations = (context: TS.TransformationContext) => (file: TS.SourceFile | TS.Bundle) =>
    ts.isSourceFile(file) ? rewrite(context)(file) : file
  const [wanted, unwritten] = [new Set(paths), new Set(paths.filter((path) => !path.endsWith('.d.ts')))]
  const write: TS.WriteFileCallback = (path, text, _mark, _onError, sources) => {
    // TypeScript names files with slashes, also on Windows.
    const source = normalize(sources?.[0]?.fileName ?? '')
    if (!wanted.has(source)) return
    unwritten.delete(source)
    ts.sys.writeFile(path, path.endsWith('.d.ts') ? withNodeTypes(text) : withoutYoungImports(text))
  }
  const { emitSkipped } = program.emit(undefined, write, undefined, false, {
    after: [rewrite],
    afterDeclarations: [declarations],
  })
  if (emitSkipped) throw new Error('TypeScript wrote nothing.')
  if (unwritten.size > 0) throw new Error(`TypeScript wrote nothing for ${[...unwritten].join(', ')}.`)
}

/** Replaces the specifier of every import, whatever its form. */
function withImports(
  file: TS.SourceFile,
  context: TS.TransformationContext,
  replace: (specifier: string) => string,
): TS.SourceFile {
  const { factory } = context
  const literal = (node: TS.Node): TS.StringLiteral | undefined => {
    if (!ts.isStringLiteral(node)) return undefined
    const next = replace(node.text)
    return next === node.text ? undefined : factory.createStringLiteral(next, true)
  }
  const visit = (node: TS.Node): TS.Node => {
    if (ts.isImportDeclaration(node)) {
      const specifier = literal(node.moduleSpecifier) ?? node.moduleSpecifier
      return factory.updateImportDeclaration(node, node.modifiers, node.importClause, specifier, node.attributes)
    }
    if (ts.isExportDeclaration(node) && node.moduleSpecifier !== undefined) {
      const specifier = literal(node.moduleSpecifier) ?? node.moduleSpecifier
      const { modifiers, isTypeOnly, exportClause, attributes } = node
      return factory.updateExportDeclaration(node, modifiers, isTypeOnly, exportClause, specifier, attributes)
    }
    if (ts.isImportTypeNode(node) && ts.isLiteralTypeNode(node.argument)) {
      const specifier = literal(node.argument.literal)
      const argument = specifier === undefined ? node.argument : factory.createLiteralTypeNode(specifier)
      const types = node.typeArguments?.map((type) => ts.visitNode(type, visit) as TS.TypeNode)
      const { attributes, qualifier, isTypeOf } = node
      const list = types === undefined ? undefined : factory.createNodeArray(types)
      return factory.updateImportTypeNode(node, argument, attributes, qualifier, list, isTypeOf)
    }
    if (ts.isCallExpression(node) && loadsModule(node.expression)) {
      const [first, ...others] = node.arguments
      const specifier = first === undefined ? undefined : literal(first)
      if (specifier !== undefined) {
        return factory.updateCallExpression(node, node.expression, node.typeArguments, [specifier, ...others])
      }
    }
    return ts.visitEachChild(node, visit, context)
  }
  return ts.visitNode(file, visit) as TS.SourceFile
}

/** `import()` and `import.meta.resolve()`. */
function loadsModule(called: TS.Expression): boolean {
  if (called.kind === ts.SyntaxKind.ImportKeyword) return true
  return ts.isPropertyAccessExpression(called) && called.name.text === 'resolve' && ts.isMetaProperty(called.expression)
}

/** References Node's types, because TypeScript 6 loads only those that are named. */
function withNodeTypes(text: string): string {
  const uses = /\b(?:from|import\() ?['"]node:|\b(?:Buffer|NodeJS)\b/.test(text)
  return uses ? `/// <reference types="node" />\n${text}` : text
}

/**
 * An old Node refuses a program that imports by name what its own modules lack, before any line has run, even the one
 * that says which Node is needed. So these names are looked up when the file runs.
 */
function withoutYoungImports(text: string): string {
  const imports = /^import \{([^}]*\b(?:crc32|hash|styleText)\b[^}]*)\} from 'node:(\w+)';$/gm
  return text.replace(imports, (_all, names: string, module: string) => {
    const taken = names.replaceAll(' as ', ': ')
    return `import * as node_${module} from 'node:${module}';\nconst {${taken}} = node_${module};`
  })
}

/** The file that `@cipherlog/<name>[/<subpath>]` names in a checkout, from the root of the repository. */
export function sourceOf(specifier: string): string {
  const [, name, ...rest] = specifier.split('/')
  const subpath = rest.length === 0 ? '.' : `./${rest.join('/')}`
  const { exports } = JSON.parse(readFileSync(join(root, 'packages', name!, 'package.json'), 'utf8')) as {
    exports: Readonly<Record<string, string>>
  }
  const file = exports[subpath] ?? exports['./*']?.replace('*', rest.join('/'))
  if (file === undefined) throw new Error(`${specifier} is no entry of packages/${name!}.`)
  return posix.join('packages', name!, file)
}

/** Imports within one package: a relative path to the file that was built from the other source. */
export const relativeImport: ImportOf = (specifier, from) =>
  pathTo(relative(root, from), sourceOf(specifier).replace(/\.ts$/, '.js'))
