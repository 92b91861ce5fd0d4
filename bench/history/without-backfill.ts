/** With `node --import`, keeps a node from copying its missing history, for which it has no setting. It still fetches what a read needs. */
import { isMainThread } from 'node:worker_threads'

if (isMainThread) {
  const { Backfill } = await import('../../packages/server/src/pipeline/repair/backfill.ts')
  Backfill.prototype.tick = () => {}
}
