/**
 * A command erases a subject in one keyset, but the list of a restore erases it in all. The two differ for a call that
 * names its namespaces, and for one that was cut off.
 *
 * Invariant: a restore erases a subject only in keysets in which a client has erased it.
 */
import type { Erasure } from '../rescued-logs/index.ts'
import type { BlindedErasures } from '@cipherlog/client'
import { equalBytes, toHex } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import type { Registry } from '@cipherlog/registry'
import { blindedOf, formatErasures } from './erasure-list.ts'

export interface ScopedErasures {
  readonly listed: readonly Erasure[]
  /** The blinded subjects, in hex, that were erased in only some keysets. They are not listed. */
  readonly partlyErased: readonly string[]
}

/** @param registry - that of the backup. */
export function withinScope(found: readonly Erasure[], registry: Registry): ScopedErasures {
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
    const isWhole = sealed.every(({ keyset }) =>
      ofSubject.some(({ scope }) => scope === undefined || equalBytes(scope.keyset, keyset)),
    )
    if (subject !== undefined && !isWhole) partly.add(subject)
  }
  return {
    listed: erasures.filter(({ subject }) => subject === undefined || !partly.has(toHex(subject))),
    partlyErased: [...partly],
  }
}

/** The erasures of a list for a running cluster, in which each subject keeps the keysets of its first erasure. */
export function blindedWithinScope(found: readonly Erasure[], registry: Registry): BlindedErasures {
  const { listed, partlyErased } = withinScope(found, registry)
  const partly = new Set(partlyErased)
  const subjectsInKeysets = new Map(
    found.flatMap(({ subject, scope }) =>
      scope === undefined ||
      !partly.has(toHex(subject!)) ||
      registry.namespace(scope.namespace)?.application !== undefined
        ? []
        : [[toHex(subject!) + toHex(scope.keyset), { subject: subject!, keyset: scope.keyset }] as const],
    ),
  )
  return { ...blindedOf(listed), subjectsInKeysets: [...subjectsInKeysets.values()] }
}

export const partlyErasedWarning = (subject: string): string =>
  `The subject ${subject} was erased in only some keysets. The restore of a group cannot repeat that, so its data is back. Write a list with \`cipherlog erase --export\`, and give it to \`cipherlog erase --list\`.`
