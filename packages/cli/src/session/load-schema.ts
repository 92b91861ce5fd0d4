/**
 * Loads the schema that a module of the user exports. Node alone only strips types, whereas projects also have enums, aliases,
 * imports without extensions, and `import` in CommonJS packages. So jiti compiles the project's files in memory.
 */
import { realpath } from 'node:fs/promises'
import { dirname } from 'node:path'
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

async function importModule(path: string): Promise<Exports> {
  try {
    return await importCompiled(path)
  } catch (error) {
    // jiti only imitates ES modules, and fails on a few that Node runs, such as an import of JSON that is no object.
    if (!(error instanceof TypeError)) throw error
    const loaded = (await import(pathToFileURL(path).href).catch(() => ({}))) as Exports
    if (schemaOf(loaded)?.namespaces === undefined) throw error
    return loaded
  }
}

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
