/**
 * Converts a node process into older software. Loaded with `--import`, also by every worker. With `?peer` in its address, the node
 * keeps its rules. Both kinds accept older peers, as a release does beside the one before it.
 */
import { registerHooks } from 'node:module'
import { withOlderPeers, withOlderRules } from './older-software.ts'

const keepsRules = import.meta.url.endsWith('?peer')

registerHooks({
  load(url, context, nextLoad) {
    const loaded = withOlderPeers(url, nextLoad(url, context))
    return keepsRules ? loaded : withOlderRules(url, loaded)
  },
})
