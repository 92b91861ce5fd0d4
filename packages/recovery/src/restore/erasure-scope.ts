/**
 * A command erases a subject in one keyset, but the list of a restore erases it in all. The SDK sends a command for each keyset,
 * so the two differ only for a call that was cut off, or a client that builds its own commands.
 *
 * Invariant: a restore erases a subject only in keysets in which a client has erased it, or had the right to complete that.
 */
import type { Erasure } from '@cipherlog/audit/rescue'
import { equalBytes, toHex } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import type { Registry } from '@cipherlog/registry'
import { formatErasures } from './erasure-list.ts'

export interface ScopedErasures {
  readonly listed: readonly Erasure[]
  /** The blinded subjects, in hex, that were erased in only some keysets. They are not listed. */
  readonly partlyErased: readonly string[]
}

/** @param registry - that of the backup, which ends at `logTime`. */
export function withinScope(found: readonly Erasure[], registry: Registry, logTime: number): ScopedErasures {
  const sealed = registry.namespaces().filter(({ suite, application }) => suite === suites.hpkeXwing && !application)
  const scopedLines = new Set(found.filter(({ scope }) => scope !== undefined).map((each) => formatErasures([each])))
  const erasures = found.filter((each) =>
    each.scope === undefined
      ? !scopedLines.has(formatErasures([each]))
      : // An application's own machine may have an operation of this name, which erases nothing.
        registry.namespace(each.scope.namespace)?.application === undefined,
  )
  const partly = new Set<string>()
  for (const [subject, ofSubject] of Map.groupBy(erasures, (each) => each.subject && toHex(each.subject))) {
    const isWhole = sealed.every(({ name, keyset }) =>
      ofSubject.some(
        ({ scope }) =>
          scope === undefined ||
          equalBytes(scope.keyset, keyset) ||
          registry.grantFor(scope.client, name, 'erase', logTime) !== undefined,
      ),
    )
    if (subject !== undefined && !isWhole) partly.add(subject)
  }
  return {
    listed: erasures.filter(({ subject }) => subject === undefined || !partly.has(toHex(subject))),
    partlyErased: [...partly],
  }
}

export const partlyErasedWarning = (subject: string): string =>
  `A subject was erased in only some keysets, by a client without a known right to the others. The restore of a group cannot repeat that, so its data is back. To erase it in all keysets, give \`cipherlog erase --list\` a file with the line: subject ${subject}`
