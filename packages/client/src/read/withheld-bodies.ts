/**
 * Tells why a replica has withheld a body. It gives no reason, but from a client that may read, it withholds only what is gone.
 *
 * Invariant: a body counts as gone only if the client had the grant before the body came, and still had it at most a second ago.
 */
import { readPolicies } from '@cipherlog/format'
import type { LogView } from '../trust/log-view.ts'

/** For so long, a registry that was fetched for this purpose shows which grants the client has. */
export const grantsMsMax = 1000

interface Asker {
  readonly view: LogView
  readonly self?: Uint8Array | undefined
  readonly clock: { now(): number; monotonic(): number }
}

interface Knowledge {
  /** The monotonic time at which the last request for the registry began, and the log time of its answer. */
  refreshed: { readonly at: number; readonly logTime: number } | undefined
  /** A stream may still hold what was withheld from before a new grant. */
  readonly everLacked: Set<string>
}

const ofConnections = new WeakMap<object, Knowledge>()

/** @param logTime - that of the body's command. */
export async function isWithheldAsGone(asker: Asker, namespace: string, logTime: number): Promise<boolean> {
  const { view, self, clock } = asker
  const definition = await view.find(({ registry }) => registry.namespace(namespace))
  if (definition?.readPolicy === readPolicies.public) return true
  const root = view.logs.root.view
  const known = ofConnections.get(root) ?? { refreshed: undefined, everLacked: new Set() }
  ofConnections.set(root, known)
  const hasGrant = () => root.current.registry.mayRead(self, namespace, Math.max(clock.now(), root.logTime ?? 0))
  const [at, { refreshed }] = [clock.monotonic(), known]
  const isOld = refreshed === undefined || at > refreshed.at + grantsMsMax || logTime > refreshed.logTime
  if (!hasGrant()) known.everLacked.add(namespace)
  if (known.everLacked.has(namespace)) return false
  if (isOld) known.refreshed = { at, logTime: (await root.refresh()).batchRecord.logTime }
  return hasGrant()
}
