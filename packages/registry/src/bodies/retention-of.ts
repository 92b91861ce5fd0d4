/** The history of retention in the registry of a replica, which knows when each event took effect in its log. */
import { decodeKeyEvent } from '../events/key-event.ts'
import type { Registry } from '../registry.ts'
import { RetentionPeriods } from './retention-periods.ts'

const folded = new WeakMap<Registry, { readonly periods: RetentionPeriods; events: number }>()

/** Each event is decoded once. */
export function retentionOf(registry: Registry): RetentionPeriods {
  let known = folded.get(registry)
  if (known === undefined) {
    folded.set(registry, (known = { periods: new RetentionPeriods(), events: 0 }))
    known.periods.seeBatch({ logTime: registry.genesis.createdAt, rulesVersion: registry.genesis.rulesVersion })
  }
  while (known.events < registry.head.number) {
    const number = ++known.events
    const [{ operation }, logTime] = [decodeKeyEvent(registry.signedEvent(number)).event, registry.eventTime(number)!]
    known.periods.seeEvent(operation, logTime)
    if (operation.type === 'setRules') known.periods.seeBatch({ logTime, rulesVersion: operation.rulesVersion })
  }
  return known.periods
}
