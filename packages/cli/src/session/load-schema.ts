/** Loads the schema that a module of the user exports. */
import { realpath } from 'node:fs/promises'
import type { Schema } from '@cipherlog/app'
import type { Cipherlog } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { readBytes } from '@cipherlog/common/files'

type Exports = { default?: Schema & Exports; schema?: Schema }

/** @param client - a client that the schema must declare. @throws UsageError */
export async function loadSchema(file: string, client?: string): Promise<Schema> {
  const { checkSchema, grantsOfClient } = await import('@cipherlog/app/schema/define-schema')
  const { importFromProject } = await import('./project-modules.ts')
  await readBytes(file)
  try {
    const schema = schemaOf((await importFromProject(await realpath(file))) as Exports)
    if (schema === undefined) throw new TypeError('it exports no schema; write `export default defineSchema({ … })`')
    const checked = checkSchema(schema)
    if (client !== undefined) grantsOfClient(checked, client)
    return schema
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error)
    throw new UsageError(`The schema in ${file} cannot be used: ${reason.replace(/\.?$/, '.')}`)
  }
}

/** A CommonJS module has its exports in `default`, and `module.exports` can be the schema itself. */
function schemaOf(loaded: Exports): Schema | undefined {
  const { schema, default: main } = loaded
  return schema ?? main?.schema ?? main?.default ?? main ?? ('namespaces' in loaded ? (loaded as Schema) : undefined)
}

/** Lets a connection know the partitions and subjects that a schema declares. */
export async function bindSchema(log: Cipherlog, schema: Schema): Promise<void> {
  const { Cipherlog } = await import('@cipherlog/client')
  const { checkSchema } = await import('@cipherlog/app/schema/define-schema')
  const { declarationsOf } = await import('@cipherlog/app/schema/declarations')
  Cipherlog.safeguardsOf(log).declarations = declarationsOf(checkSchema(schema), () => undefined)
}
