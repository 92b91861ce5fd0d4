/** Reports the indexes whose keys are exposed. Their names are sealed, so only `indexes list` can show which they are. */
import type { Registry } from '@cipherlog/registry'
import { exposedIndexCount } from '@cipherlog/registry/access'
import type { Finding } from './finding.ts'

export function judgeIndexes(registry: Registry): (Finding & { readonly action: string })[] {
  return registry.namespaces().flatMap(({ name }) => {
    const count = exposedIndexCount(registry, name)
    if (count === 0) return []
    return {
      code: 'index-exposed',
      severity: 'warning',
      subject: `namespace ${name}`,
      says: `the key of ${count === Infinity ? 'each' : count} of the indexes of ${name} is exposed until a rebuild: a former reader knows it, or version 0.2.0 defined it and let any writer replace it. Such a client can test guesses of the fields of new records`,
      action: `see which are exposed with \`cipherlog indexes list ${name}\`, and drop any whose fields you did not choose. Run \`cipherlog indexes rebuild ${name} INDEX\` for each other one, and update programs of version 0.2.0 that write ${name}`,
    } as const
  })
}
