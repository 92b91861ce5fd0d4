/**
 * Finds restores of single groups that have moved log time ahead, which shortens the term of every permanent event in their range.
 * No rule refuses them, because a group that ran ahead before its loss could then never be restored.
 */
import { decode, toHex } from '@cipherlog/core'
import { successorStart } from '@cipherlog/format'
import { decodeKeyEvent, type Registry } from '@cipherlog/registry'

/** The clocks of the leaders may differ. */
const clockErrorMsMax = 300_000

export class RestoredClocks {
  /** By the id of each group that was restored while the cluster had a permanent log. */
  readonly #restores = new Map<string, { readonly startedAt: number; readonly rootTime: number }>()
  readonly #aheadMsMax: number

  constructor(registry: Registry) {
    // A group serves this long after the root log has stopped, and its restore may begin at the end of that time.
    this.#aheadMsMax = (registry.groups?.registryAgeMsMax ?? 0) + clockErrorMsMax
    if (!registry.namespaces().some(({ permanentMs }) => permanentMs !== undefined)) return
    let hasPermanentLog = false
    for (let number = 1; number <= registry.head.number; number++) {
      const { signed, logTime: rootTime } = registry.event(number)!
      const { operation } = decodeKeyEvent(signed).event
      hasPermanentLog ||= operation.type === 'createNamespace' && operation.permanentMs !== undefined
      if (!hasPermanentLog || operation.type !== 'restoreGroup') continue
      const { group, startedAt } = decode(successorStart, operation.start)
      this.#restores.set(toHex(group), { startedAt, rootTime })
    }
  }

  /**
   * @param endedAt - the last log time of the group's predecessor. Operators alone may have signed that end too.
   * @returns what is wrong with the time of a group; undefined if nothing is, or if no such restore has begun it.
   */
  problemOf(group: Uint8Array, endedAt = 0): string | undefined {
    const restore = this.#restores.get(toHex(group))
    if (restore === undefined) return undefined
    const aheadMs = Math.max(restore.startedAt, endedAt) - restore.rootTime
    if (aheadMs <= this.#aheadMsMax) return undefined
    return `At its restore, this group was ${Math.floor(aheadMs / 60_000)} minutes ahead of the root log, so the terms of its permanent events end that much earlier.`
  }
}
