/** Finds a group by the beginning of its id. */
import { UsageError } from '@cipherlog/common/exit-codes'
import type { GroupInfo } from '@cipherlog/operator'

/** The serving group whose id begins with `name`. */
export function groupNamed(name: string, groups: readonly GroupInfo[]): GroupInfo {
  // An unset variable of a script would otherwise name the only group.
  if (name === '') throw new UsageError('The id of the group is empty; `cipherlog cluster groups` lists the ids.')
  const named = groups.filter(
    ({ group, successors }) => group.startsWith(name.toLowerCase()) && successors.length === 0,
  )
  if (named.length === 1) return named[0]!
  const which = named.length === 0 ? 'No group that serves data has' : 'Several groups have'
  throw new UsageError(`${which} an id that begins with ${name}; \`cipherlog cluster groups\` lists them.`)
}
