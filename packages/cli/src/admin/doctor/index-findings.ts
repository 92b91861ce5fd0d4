/** Finds indexes whose fields and keys no key event authenticates (docs/internals/indexes.md "Trust"). */
import { inheritedCountOf } from '@cipherlog/format/indexes'
import type { Registry } from '@cipherlog/registry'
import type { Finding } from './finding.ts'

export function judgeIndexes(registry: Registry): Finding[] {
  return registry.namespaces().flatMap(({ name }): Finding[] => {
    const { namespace, definitions } = registry.indexesOf(name) ?? {}
    if (namespace !== name || definitions === undefined) return []
    const count = inheritedCountOf(definitions)
    if (count === 0) return []
    const which = count === undefined ? 'the indexes' : count === 1 ? 'the first index' : `the first ${count} indexes`
    return [
      {
        code: 'index-exposed',
        severity: 'warning',
        subject: `namespace ${name}`,
        says: `version 0.2.0 defined ${which} of ${name}. Until a rebuild, a client that may only write could learn the fields of other clients' records through ${count === 1 ? 'it' : 'them'}`,
        action: `update all programs that write ${name}. Compare the fields in \`cipherlog indexes list ${name}\` with those that you chose, and drop any other index. Then run \`cipherlog indexes rebuild ${name} INDEX\` for each`,
      },
    ]
  })
}
