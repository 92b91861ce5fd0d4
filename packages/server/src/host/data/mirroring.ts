/**
 * Keeps the mirror of this node's trails up to date. Each node has its own folder in the bucket, so no node overwrites another
 * one's files.
 *
 * Invariant: no failure of the mirror stops or delays the node. It becomes a finding, and the next update tries again.
 */
import { create, toBinary } from '@bufbuild/protobuf'
import { GetGroupsResponseSchema } from '@cipherlog/api'
import { toBase64, toHex, type Clock, type Logger } from '@cipherlog/core'
import { checkpointIn } from '@cipherlog/merkle/verify'
import { openMirror, type MirroredLog, type MirroredLogs, type TrailReader } from '@cipherlog/storage'
import type { NodeGroups } from '../../pipeline/groups/node-groups.ts'
import type { Problem } from '../../problem.ts'
import { getGroups } from '../api/read-calls.ts'
import type { NodeContext } from '../node-context.ts'

export interface MirroringOptions {
  /** Copies the logs as they are at this moment. */
  readonly update: (signal: AbortSignal) => Promise<void>
  readonly intervalMs: number
  readonly selfId: string
  readonly clock: Pick<Clock, 'monotonic'>
  readonly logger: Logger
  readonly onFailure: () => void
}

/** Undefined if the settings name no mirror. */
export function mirroringOf(
  { config, selfId, clock, logger, metrics, findings }: NodeContext,
  groups: NodeGroups,
): Mirroring | undefined {
  if (config.mirror === undefined) return undefined
  const url = `${config.mirror.location.replace(/\/+$/, '')}/${selfId}`
  let mirror: ReturnType<typeof openMirror> | undefined
  const update = async (signal: AbortSignal): Promise<void> => {
    // First, so that the mirrored root log reaches the checkpoint that proves it.
    const directory = await directoryOf(groups)
    const logs = logsToMirror(groups)
    if (logs !== undefined) await (mirror ??= openMirror(url, signal)).update({ ...logs, directory })
  }
  const onFailure = (): void => metrics.mirrorFailures.inc()
  const mirroring = new Mirroring({ update, intervalMs: config.mirror.intervalMs, selfId, clock, logger, onFailure })
  findings.add(() => mirroring.problems())
  logger.info({ url }, 'the node mirrors its trails: give this URL to auditors')
  return mirroring
}

/**
 * The logs that this node has in full, with checkpoints that fit together: an audit fails if the root log and a group each do not
 * reach what the other has recorded. A group that does not fit waits for the next update.
 */
function logsToMirror(groups: NodeGroups): MirroredLogs | undefined {
  const { trail, ledger, olderTrails } = groups.root
  const root = logOf(trail)
  if (root === undefined) return undefined
  const sizeOf = ({ checkpoint }: MirroredLog): number => checkpointIn(checkpoint).size
  const generations = [...olderTrails.keys()].sort((a, b) => a - b)
  return {
    root,
    older: generations.flatMap((generation) => logOf(olderTrails.get(generation)) ?? []),
    groups: (ledger.directory?.entries.slice(1) ?? []).flatMap(({ group, recorded }) => {
      const log = logOf(groups.trailOf(toHex(group)))
      const attested = groups.find(toHex(group))?.ledger.role.attestedRootSize ?? 0
      return log !== undefined && sizeOf(log) >= (recorded?.treeSize ?? 0) && sizeOf(root) >= attested ? [log] : []
    }),
  }
}

/** The addresses of the nodes are left out, so that a monitor of the mirror puts no load on the cluster. */
async function directoryOf({ root }: NodeGroups): Promise<string | undefined> {
  if (root.ledger.directory === undefined || logOf(root.trail) === undefined) return undefined
  const answer = create(GetGroupsResponseSchema, await getGroups(root.replica))
  return toBase64(toBinary(GetGroupsResponseSchema, { ...answer, nodes: [] }))
}

function logOf(trail: TrailReader | undefined): MirroredLog | undefined {
  const checkpoint = trail?.checkpoint()
  if (trail === undefined || checkpoint === undefined || trail.trailFrom > 0) return undefined
  return { trail, checkpoint, witnessed: trail.witnessed() }
}

export class Mirroring {
  readonly #options: MirroringOptions
  readonly #stopping = new AbortController()
  #nextAt = 0
  #working: Promise<void> | undefined
  /** Why the last update has failed. */
  #failure: string | undefined

  constructor(options: MirroringOptions) {
    this.#options = options
  }

  /** Call this often. It updates the mirror in the background when that is due. */
  tick(): void {
    const { clock, intervalMs } = this.#options
    if (this.#working !== undefined || this.#stopping.signal.aborted || clock.monotonic() < this.#nextAt) return
    this.#working = this.#update().finally(() => {
      this.#working = undefined
      this.#nextAt = clock.monotonic() + intervalMs
    })
  }

  async #update(): Promise<void> {
    const { update, logger, onFailure } = this.#options
    try {
      await update(this.#stopping.signal)
      if (this.#failure !== undefined) logger.info({}, 'the mirror of the trail is up to date again')
      this.#failure = undefined
    } catch (error) {
      if (this.#stopping.signal.aborted) return
      // The outer message is about the archive, whose requests the mirror shares.
      const cause = error instanceof Error && error.cause instanceof Error ? error.cause : error
      if (this.#failure === undefined) logger.warn({ err: cause }, 'cannot update the mirror of the trail')
      this.#failure = (cause instanceof Error ? cause.message : String(cause)).replace(/\.$/, '')
      onFailure()
    }
  }

  problems(): readonly Problem[] {
    if (this.#failure === undefined) return []
    return [
      {
        code: 'mirror-fails',
        severity: 'warning',
        subject: `replica ${this.#options.selfId}`,
        says: `the mirror of this replica fails (${this.#failure}), so auditors see an older trail there`,
        action: 'check mirror.location, the credentials and their permissions',
      },
    ]
  }

  /** Ends the requests to the bucket. */
  async stop(): Promise<void> {
    this.#stopping.abort()
    await this.#working
  }
}
