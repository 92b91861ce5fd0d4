/** With `node --import`, keeps `backup --follow` from scrubbing, for which it has no option. */
import { isMainThread } from 'node:worker_threads'

if (isMainThread) {
  const { Scrubber } = await import('../../packages/recovery/src/follow/upkeep/scrubber.ts')
  Scrubber.prototype.run = () => Promise.resolve(true)
}
