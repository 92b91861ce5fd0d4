/** Rereads the log in the background, so that damage is found while other replicas can still repair it. */
import { createScrubber, type Scrubber, type Wal } from '@cipherlog/storage'
import type { NodeContext } from '../node-context.ts'

/** Returns undefined if the configuration turns scrubbing off. */
export function scrubbingOf(
  wal: Wal,
  { config, clock, logger, metrics, diskDamage }: Omit<NodeContext, 'keys'>,
): Scrubber | undefined {
  const { scrubBytesPerSecond: bytesPerSecond } = config.storage
  if (bytesPerSecond === 0) return undefined
  return createScrubber(wal, {
    clock,
    bytesPerSecond,
    onFound: ({ repaired, holes, headersLost }) => {
      const found = repaired + holes.length + headersLost
      diskDamage.found(found)
      metrics.scrubFindings.inc(found)
      logger.warn({ mended: repaired, holes: holes.length, headersLost }, 'rereading the log found damage')
    },
  })
}
