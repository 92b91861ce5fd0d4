/** Shows that runs with small caches reach the reads by excerpts. */
import { BundleRoots } from '../../../packages/client/src/trust/excerpts/bundle-roots.ts'

/** @returns a function that gives the number of excerpts that the clients of this process have accepted since. */
export function countExcerpts(): () => number {
  let count = 0
  const { verify } = BundleRoots.prototype
  BundleRoots.prototype.verify = function (...args) {
    const verified = verify.apply(this, args)
    if (verified !== undefined) count++
    return verified
  }
  return () => count
}
