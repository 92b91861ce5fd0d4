/**
 * Shrinks the caches of nodes and clients to about two entries, so that a short run takes the paths of a large
 * deployment. Nodes in processes of their own import this file first, and inherit the setting.
 */
import { getCallSites } from 'node:util'
import { BoundedCache } from '@cipherlog/core'

const variable = 'MODEL_SMALL_CACHES'
let areSmall = process.env[variable] === 'true'

export function useSmallCaches(wanted: boolean): void {
  areSmall = wanted
  process.env[variable] = String(wanted)
}

/** The client's cache of bundles has an option of its own. */
export const bundleCacheBytesMax = (): number | undefined => (areSmall ? 4600 : undefined)

const areOfCrypto = new WeakMap<object, boolean>()

/** The caches of the package `crypto` only remember results of pure functions, and a run takes four times as long without them. */
function isOfCrypto(cache: object): boolean {
  if (!areOfCrypto.has(cache)) areOfCrypto.set(cache, getCallSites(3)[2]!.scriptName.includes('/packages/crypto/'))
  return areOfCrypto.get(cache)!
}

const { set } = BoundedCache.prototype
BoundedCache.prototype.set = function (key, value, weight = 1) {
  // Some caches outlive a run, so the limit is lowered only during the call.
  const { entriesMax } = this
  if (areSmall && !isOfCrypto(this)) Object.assign(this, { entriesMax: Math.min(entriesMax, 2 * weight) })
  set.call(this, key, value, weight)
  Object.assign(this, { entriesMax })
}
