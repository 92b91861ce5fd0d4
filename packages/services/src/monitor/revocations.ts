/** Reads from the trails of a cluster what revoked clients have written and erased. That downloads the heads of all commands. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { ErasureEntry, RevocationEntry } from '@cipherlog/audit'
import { readTrustPolicy } from '@cipherlog/common/files'
import type { Reporter } from '@cipherlog/common/reporter'
import { CipherlogError, toHex } from '@cipherlog/core'
import { LogWatch } from './log-watch.ts'
import { remoteTrail } from './remote-trail.ts'

/** A revocation is published a moment after it was applied. */
const looksMax = 20
const pauseMs = 250

type Cluster = { readonly endpoints: readonly string[]; readonly trustPolicyFile: string }

/**
 * The timeline's entries for the revocations of these clients, and for their erasures. The thief is shut out by now, and a caller that
 * failed here would be repeated and revoke the successor. So trails that cannot be read cause only a warning.
 */
export async function entriesOfTheft(
  cluster: Cluster,
  clients: readonly Uint8Array[],
  reporter: Pick<Reporter, 'progress' | 'warn'>,
): Promise<(RevocationEntry | ErasureEntry)[]> {
  reporter.progress('Reading the log for the records of the stolen keys. You can stop this with Ctrl-C …')
  try {
    return await readRevocations(cluster, clients)
  } catch (error) {
    if (!(error instanceof CipherlogError)) throw error
    reporter.warn(
      `The records of the stolen keys were not counted. ${error.message} Run \`cipherlog audit verify\` for that.`,
    )
    return []
  }
}

async function readRevocations(
  { endpoints, trustPolicyFile }: Cluster,
  clients: readonly Uint8Array[],
): Promise<(RevocationEntry | ErasureEntry)[]> {
  const trails = endpoints.map((url) => remoteTrail(url))
  const trustPolicy = await readTrustPolicy(trustPolicyFile)
  const watch = new LogWatch({ trails, trustPolicy, depth: 'events', state: undefined })
  const [ids, found] = [new Set(clients.map(toHex)), new Map<string, RevocationEntry>()]
  const erasures: ErasureEntry[] = []
  for (let looks = 0; looks < looksMax; looks++) {
    const isKnown = found.size === ids.size
    const { state, timeline } = await watch.look()
    if (state === undefined) throw new CipherlogError('ERR_UNAVAILABLE', 'No node serves a trail.')
    for (const entry of timeline) {
      if (entry.client === undefined || !ids.has(entry.client.id)) continue
      if (entry.kind === 'revocation') found.set(entry.client.id, entry)
      if (entry.kind === 'erasure') erasures.push(entry)
    }
    // One more look finds the last writes, which a group may publish later than the root log does the revocation.
    if (isKnown) break
    await sleep(pauseMs)
  }
  if (found.size === ids.size) return [...found.values(), ...erasures]
  throw new CipherlogError('ERR_NOT_PUBLISHED', 'No trail shows the revocation yet.')
}
