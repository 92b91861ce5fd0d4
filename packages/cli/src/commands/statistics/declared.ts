/** Finds the declaration of statistics in the module that `--schema` names. The log has only its hash. */
import type { StatisticsDeclaration } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { loadSchema } from '../../session/load-schema.ts'

/** Undefined if the schema gives the name another machine. @throws UsageError if it does not declare the name. */
export async function declarationIn(file: string, name: string): Promise<StatisticsDeclaration | undefined> {
  const { namespaces } = await loadSchema(file)
  const declared = Object.hasOwn(namespaces, name) ? namespaces[name] : undefined
  if (declared === undefined) throw new UsageError(`${file} declares no namespace ${name}. Check its spelling.`)
  if (declared.machine !== 'statistics') return undefined
  const { measures, groups, related } = declared
  return { measures, groups, related }
}
