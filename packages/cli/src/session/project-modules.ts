/**
 * Imports a module of the user's project. Node alone only strips types, whereas projects also have enums, aliases, imports without
 * extensions, and `import` in CommonJS packages. Hooks find and compile such files.
 *
 * Invariants: a file with `import` or `export` runs as an ES module, so Node links it and refuses a missing export. A compiler to
 * CommonJS would make that `undefined`, which drops a rule of a schema. The hooks touch only what the project imports.
 */
import { readFileSync, statSync } from 'node:fs'
import { findPackageJSON, isBuiltin, registerHooks, type LoadHookSync, type ResolveHookSync } from 'node:module'
import { basename, dirname, extname, join, resolve as resolvePath } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { compileFunction } from 'node:vm'
import { transformSync } from 'amaro'
import { createPathsMatcher, findTsconfig, getTsconfig } from 'get-tsconfig'

/** The settings of the tsconfig.json nearest to the first module. */
interface Project {
  readonly pathsOf?: ((specifier: string) => string[]) | null
  /** Undefined without a tsconfig.json. */
  readonly isVerbatim?: boolean
  /** A tsconfig.json often extends a package that production does not install, and most schemas need no alias. */
  readonly unreadable?: Error
}

/** By the URL of each file that the hooks compile. */
const projects = new Map<string, Project>()
/** The URLs of the ES modules that their project compiles to CommonJS. */
const writtenForCommonJs = new Set<string>()
/** Ends the URL of a CommonJS module as such a file sees it. */
const interop = '?interop'

const isTypeScript = (path: string): boolean => /\.[cm]?tsx?$/.test(path)
const endings = ['.ts', '.tsx', '.js', '.mts', '.mjs', '.cts', '.cjs', '.json']

/** @param path - a real path. */
export function importFromProject(path: string): Promise<unknown> {
  // They stay, because a function of the schema can import further files.
  if (projects.size === 0) registerHooks({ resolve, load })
  const { href } = pathToFileURL(path)
  projects.set(href, projectOf(dirname(path)))
  return import(href)
}

function projectOf(folder: string): Project {
  if (findTsconfig(folder) === undefined) return {}
  try {
    const tsconfig = getTsconfig(folder)!
    const isVerbatim = tsconfig.config.compilerOptions?.verbatimModuleSyntax === true
    return { pathsOf: createPathsMatcher(tsconfig), isVerbatim }
  } catch (error) {
    return { isVerbatim: false, unreadable: error as Error }
  }
}

/** The file that TypeScript and bundlers take a path for. */
function fileOf(path: string): string | undefined {
  const indexes = endings.map((ending) => join(path, `index${ending}`))
  return [path, path.replace(/\.([cm]?)js$/, '.$1ts'), ...endings.map((ending) => path + ending), ...indexes].find(
    (each) => !/\.d\.[cm]?ts$/.test(each) && statSync(each, { throwIfNoEntry: false })?.isFile(),
  )
}

const resolve: ResolveHookSync = (specifier, context, next) => {
  const { parentURL = '', conditions } = context
  const project = projects.get(parentURL)
  if (project === undefined || isBuiltin(specifier) || /^@?cipherlog(?:\/|$)/.test(specifier))
    return next(specifier, context)
  const isImport = conditions.includes('import')
  const nextFile = (file: string) => next(isImport ? pathToFileURL(file).href : file, context)
  const importer = fileURLToPath(parentURL)
  const paths = /^\.\.?(?:\/|$)/.test(specifier)
    ? [resolvePath(importer, '..', specifier)]
    : project.pathsOf?.(specifier)
  let found
  try {
    const file = paths?.map(fileOf).find((each) => each !== undefined)
    found = file === undefined ? next(specifier, context) : nextFile(file)
  } catch (cause) {
    const { code = '', url } = cause as { code?: string; url?: string }
    // The path within a package can lack its extension too.
    const file = url === undefined ? undefined : fileOf(fileURLToPath(url))
    if (file !== undefined) found = nextFile(file)
    else if (!code.endsWith('MODULE_NOT_FOUND')) throw cause
    else {
      const why = project.unreadable && ` The aliases of tsconfig.json cannot be read: ${project.unreadable.message}`
      const message = `Cannot find module '${specifier}', which ${importer} imports.${why ?? ''}`
      throw Object.assign(new Error(message, { cause }), { code })
    }
  }
  if (!found.url.startsWith('file:')) return found
  const path = fileURLToPath(found.url)
  if (extname(path) === '.json') return isImport ? { ...found, importAttributes: { type: 'json' } } : found
  if (!endings.includes(extname(path))) return found
  if (isTypeScript(path) || !found.url.includes('/node_modules/')) projects.set(found.url, project)
  const needsInterop = isImport && writtenForCommonJs.has(parentURL) && !isTypeScript(path) && !found.url.includes('?')
  return needsInterop && isCommonJs(path, readFileSync(path, 'utf8')) ? { url: found.url + interop } : found
}

const load: LoadHookSync = (url, context, next) => {
  if (url.endsWith(interop)) {
    const target = JSON.stringify(url.slice(0, -interop.length))
    // Node's default import is all of `module.exports`, whereas the project's compiler unwraps a compiled ES module.
    const source = `export * from ${target}; import all from ${target}
      export default all?.__esModule && 'default' in all ? all.default : all`
    return { format: 'module', source, shortCircuit: true }
  }
  const project = projects.get(url)
  if (project === undefined) return next(url, context)
  const path = fileURLToPath(url)
  const code = compile(path, project)
  if (isCommonJs(path, code)) return { format: 'commonjs', source: code, shortCircuit: true }
  if (isDeclaredAsModule(path) || code.includes('import.meta'))
    return { format: 'module', source: withoutEnv + code, shortCircuit: true }
  writtenForCommonJs.add(url)
  const assigned = /^module\.exports = /m.test(code) ? '\nexport default module.exports' : ''
  return { format: 'module', source: withoutEnv + commonJsPreludeOf(code) + code + assigned, shortCircuit: true }
}

/** Both preludes stay on the first line. `import.meta.env?.PROD` would give production the values of development. */
const withoutEnv = `Object.defineProperty(import.meta, 'env', { get() { throw new Error(
  \`only a bundler sets import.meta.env, which \${import.meta.filename} reads; use process.env\`) } });`.replace(
  '\n',
  '',
)

/** The build of the package rewrites each mention of a module's own URL, also in these texts, so they use its path. */
const commonJsNames = {
  __filename: 'import.meta.filename',
  __dirname: 'import.meta.dirname',
  module: '{ exports: {} }',
  require: "process.getBuiltinModule('node:module').createRequire(import.meta.filename)",
}

/** Declares the variables of CommonJS, unless the module declares them itself. */
const commonJsPreludeOf = (code: string): string =>
  Object.entries(commonJsNames)
    .filter(([name]) => !new RegExp(`^(?:export )?(?:const|let|var|function|import) ${name}\\b`, 'm').test(code))
    .map(([name, value]) => `const ${name} = ${value};`)
    .join('')

function compile(path: string, { isVerbatim }: Project): string {
  const text = readFileSync(path, 'utf8').replace(/^#!.*/, '')
  // As TypeScript does, this drops the imports of types. Without a tsconfig.json their modules still run, as in Node.
  const transform = {
    verbatimModuleSyntax: isVerbatim === true,
    importNotUsedAsValues: isVerbatim === undefined ? 'preserve' : 'remove',
    importExportAssignConfig: 'Classic',
    nativeClassProperties: true,
    noEmptyExport: false,
  } as const
  try {
    const { code } = transformSync(text, { mode: 'transform', filename: path, transform })
    // JavaScript is parsed only because Node's error would not say where a mistake is.
    return isTypeScript(path) ? code : text
  } catch (error) {
    const { message, startLine, startColumn } = error as { message: string; startLine: number; startColumn: number }
    throw new SyntaxError(`${message.replace(/\.$/, '')}, at ${path}:${startLine}:${startColumn + 1}`, { cause: error })
  }
}

/** Where Node would expect CommonJS, the syntax decides. */
function isCommonJs(path: string, code: string): boolean {
  if (isDeclaredAsModule(path)) return false
  try {
    compileFunction(code)
    return true
  } catch {
    return false
  }
}

function isDeclaredAsModule(path: string): boolean {
  if (/\.[cm][jt]s$/.test(path)) return extname(path).startsWith('.m')
  // Without any package.json, this is the file itself.
  const manifest = findPackageJSON(pathToFileURL(path)) ?? path
  if (basename(manifest) !== 'package.json') return false
  // As Node does, the decoder drops a byte order mark.
  return (JSON.parse(new TextDecoder().decode(readFileSync(manifest))) as { type?: string }).type === 'module'
}
