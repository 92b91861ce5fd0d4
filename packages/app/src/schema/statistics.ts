/** Translates between the name under which a schema declares statistics and the name of their namespace. */
import type { StatisticsDeclaration } from '@cipherlog/client'
import type { Grant } from '@cipherlog/format'
import { covers, declaredNameOf } from '@cipherlog/registry'
import type { CheckedNamespace, CheckedSchema } from './define-schema.ts'

/** @throws TypeError unless the schema declares statistics of this name. */
export function declaredStatistics({ namespaces }: CheckedSchema, name: string): StatisticsDeclaration {
  const all = [...namespaces.values()].filter(({ statistics }) => statistics !== undefined)
  const found = all.find(({ wanted }) => declaredNameOf(wanted) === name)
  if (found !== undefined) return found.statistics!
  const names = all.map(({ wanted }) => declaredNameOf(wanted)).join(', ')
  throw new TypeError(`the schema has no statistics ${name}; ${names === '' ? 'declare them' : `it has ${names}`}`)
}

/**
 * @param declared - the namespaces by their declared names.
 * @throws RangeError if a pattern would cover statistics only because of the hash in their name.
 */
export function withStoredName(grant: Grant, declared: ReadonlyMap<string, CheckedNamespace>): Grant {
  const pattern = grant.namespaces
  for (const [name, { wanted }] of declared) {
    if (pattern === name) return { ...grant, namespaces: wanted.name }
    if (pattern !== wanted.name && covers(pattern, wanted.name) && !covers(pattern, name))
      throw new RangeError(`the pattern ${pattern} would also cover the statistics ${name}; give them another name`)
  }
  return grant
}
