/**
 * Loads the schema that a module of the user exports. Node alone only strips types, whereas projects also have enums, aliases,
 * imports without extensions, and `import` in CommonJS packages. Then jiti compiles the project's files in memory.
 */
import { realpath } from 'node:fs/promises'
import { dirname } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import type { Schema } from '@cipherlog/app'
import { UsageError } from '@cipherlog/common/exit-codes'
import { readBytes } from '@cipherlog/common/files'

type Exports = { default?: Schema & Exports; schema?: Schema }

/** @param client - a client that the schema must declare. @throws UsageError */
export async function loadSchema(file: string, client?: string): Promise<Schema> {
  const { checkSchema, grantsOfClient } = await import('@cipherlog/app/schema/define-schema')
  await readBytes(file)
  try {
    const schema = schemaOf(await importModule(await realpath(file)))
    if (schema === undefined) throw new TypeError('it exports no schema; write `export default defineSchema({ … })`')
    const checked = checkSchema(schema)
    if (client !== undefined) grantsOfClient(checked, client)
    return schema
  } catch (error) {
    throw new UsageError(`The schema in ${file} cannot be used: ${sentenceOf(error)}`)
  }
}

/** Node comes first, because jiti only imitates it. For one, jiti drops an unused import together with its side effects. */
async function importModule(path: string): Promise<Exports> {
  try {
    return await withoutAdvice(() => import(pathToFileURL(path).href) as Promise<Exports>)
  } catch (error) {
    const isOfLoading =
      error instanceof SyntaxError || error instanceof ReferenceError || Object.hasOwn(Object(error) as object, 'code')
    if (!isOfLoading) throw error
    const loaded = await importCompiled(path)
    // Node takes the import of a type for a missing export. jiti takes a misspelt one for undefined, which would drop a rule.
    if (String(error).includes('does not provide an export named') && hasUndefinedOption(schemaOf(loaded))) throw error
    return loaded
  }
}

/** Node would advise to change the project's package.json, which is needless here. */
async function withoutAdvice<T>(work: () => Promise<T>): Promise<T> {
  const listeners = process.listeners('warning')
  const filter = (warning: Error): void => {
    if (!warning.message.includes('"type": "module"')) for (const listener of listeners) listener(warning)
  }
  process.removeAllListeners('warning').on('warning', filter)
  try {
    return await work()
  } finally {
    // Some warnings come a tick later.
    await setImmediate()
    process.off('warning', filter)
    for (const listener of listeners) process.on('warning', listener)
  }
}

const hasUndefinedOption = (schema: Schema | undefined): boolean =>
  Object.values({ ...schema?.namespaces, ...schema?.clients }).some((each) =>
    Object.values({ ...each }).includes(undefined),
  )

async function importCompiled(path: string): Promise<Exports> {
  const { createJiti } = await import('jiti')
  const loaderWith = (tsconfigPaths: string | false) =>
    createJiti(path, { tsconfigPaths, fsCache: false, nativeModules: ['cipherlog'] })
  let loader
  try {
    loader = loaderWith(dirname(path))
  } catch (unreadable) {
    // A tsconfig.json often extends a package that production does not install, and most schemas need no alias.
    return loaderWith(false)
      .import<Exports>(path)
      .catch((cause: NodeJS.ErrnoException) => {
        if (cause?.code !== 'MODULE_NOT_FOUND') throw cause
        const message = `${sentenceOf(cause)} The aliases of tsconfig.json cannot be read: ${sentenceOf(unreadable)}`
        throw new Error(message, { cause })
      })
  }
  return loader.import<Exports>(path)
}

function schemaOf(loaded: Exports): Schema | undefined {
  // The loader makes up a `default` for a module that has none, and a copy has only the true exports.
  const { schema, default: main } = { ...loaded }
  // A module that was compiled to CommonJS has its exports in `default`, and `module.exports` can be the schema itself.
  return schema ?? main?.schema ?? main?.default ?? main ?? ('namespaces' in loaded ? (loaded as Schema) : undefined)
}

/** The loader puts the location of a fault on further lines of its message. */
function sentenceOf(error: unknown): string {
  return (error instanceof Error ? error.message : String(error))
    .replace(/\nRequire stack:\n- (.*)[^]*/, ', which $1 imports')
    .replace(/^(\w*Error: [^]*?)\.?\s*\n (.*:\d+:\d+)$/, '$1, at $2')
    .replace(/\.?$/, '.')
}
