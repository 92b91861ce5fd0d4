/** Names every dropped file that gets no verdict. */
import { countOfText } from '../../shell/text.ts'
import type { Found, NamedBytes } from './look.ts'

/** Files that one sentence names. */
const namesMax = 5

/** @param unknown - the files of no known kind that belong to no receipt. */
export function noticeOf({ unreadable, unused, exports, obstacles }: Found, unknown: readonly NamedBytes[]): string {
  const names = [...unknown.flatMap(({ name, damage }) => (damage === undefined ? name : [])), ...unused]
  return [
    ...obstacles,
    unreadable.length > 0 &&
      `This browser cannot read ${listOf(unreadable)}. Check that it still exists. For a folder, use “Choose a folder”.`,
    ...unknown.flatMap(({ name, damage }) => (damage === undefined ? [] : `Not used: ${name}. ${damage.message}`)),
    names.length > 0 &&
      `Not used: ${listOf(names)}. The page takes exports with proofs, disclosures, receipts, trails, reports and trust policies.`,
    names.some((name) => name.endsWith('/')) &&
      'There is no trail here: a trail is a folder with a file “checkpoint” and a folder “tile”.',
    exports.length > 1 &&
      `Not checked: ${listOf(exports.slice(1).map(({ name }) => name))}. Drop each such file by itself.`,
  ]
    .filter((part) => part !== false)
    .join(' ')
}

export function listOf(names: readonly string[]): string {
  const more = names.length - namesMax
  return names.slice(0, namesMax).join(', ') + (more > 0 ? ` and ${countOfText(more, 'other file')}` : '')
}
