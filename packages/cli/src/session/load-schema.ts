/** Loads the schema that a module of the user exports. */
import { resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { Schema } from '@cipherlog/app'
import { UsageError } from '@cipherlog/common/exit-codes'
import { readBytes } from '@cipherlog/common/files'

/** @param client - a client that the schema must declare. @throws UsageError */
export async function loadSchema(file: string, client?: string): Promise<Schema> {
  const { checkSchema, grantsOfClient } = await import('@cipherlog/app/schema/define-schema')
  await readBytes(file)
  try {
    type Exports = { default?: Schema & Exports; schema?: Schema }
    const loaded = (await import(pathToFileURL(resolve(file)).href)) as Exports
    // A module that was compiled to CommonJS has its exports in `default`.
    const schema = loaded.schema ?? loaded.default?.schema ?? loaded.default?.default ?? loaded.default
    if (schema === undefined) throw new TypeError('it exports no schema; write `export default defineSchema({ … })`')
    const checked = checkSchema(schema)
    if (client !== undefined) grantsOfClient(checked, client)
    return schema
  } catch (error) {
    throw new UsageError(
      `${file} cannot be applied: ${(error instanceof Error ? error.message : String(error)).replace(/\.?$/, '.')}`,
    )
  }
}
