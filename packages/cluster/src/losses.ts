/** Collects the values that the nodes have lost, and accepts such a loss on each of them. */
import { setTimeout as sleep } from 'node:timers/promises'
import { CipherlogError, parseJson } from '@cipherlog/core'
import { z } from 'zod'
import type { ClusterAdmin } from './members/admin.ts'
import { askNode } from './members/ask-node.ts'

const pollMs = 250
/** The wait ends when no node has checked a leaf for this long. A failed repair is tried again after half a minute. */
const stallMsMax = 45_000
/** A search is repeated if it changes the losses, because the others can then fetch what one node has found. */
const searchesMax = 3

const reportSchema = z.object({
  uncheckedLeaves: z.number().nonnegative(),
  losses: z.array(
    z.object({
      name: z.string().regex(/^[0-9a-f]{12}$/),
      origin: z.string().regex(/^[!-~]{1,1024}$/),
      positions: z.array(z.string().regex(/^\d+\.\d+$/)),
      isAccepted: z.boolean(),
      cutsAt: z
        .string()
        .regex(/^\d+\.\d+$/)
        .optional(),
    }),
  ),
})

/** Undefined if a node's answer is malformed. */
export function lossReportIn(bytes: Uint8Array): z.infer<typeof reportSchema> | undefined {
  return reportSchema.safeParse(parseJson(new TextDecoder().decode(bytes))).data
}

type Loss = z.infer<typeof reportSchema>['losses'][number] & { readonly nodes: readonly string[] }

export interface ClusterLosses {
  readonly losses: readonly Loss[]
  /** Why further losses may be unknown, in one clause for each node. */
  readonly unchecked: readonly string[]
}

type Admin = Pick<ClusterAdmin, 'status' | 'replicaAt'>

interface Waiting {
  /** Called with the leaves that the nodes have yet to check. */
  readonly onProgress: (leaves: number) => void
  /** The wait also lasts while a node reports one of these losses as not accepted. */
  readonly accepted?: readonly string[]
}

/** Waits while the nodes make progress with their checks. */
export async function findLosses(admin: Admin, { onProgress, accepted = [] }: Waiting): Promise<ClusterLosses> {
  const peers = await membersOf(admin)
  let least = { leaves: Infinity, at: performance.now() }
  /** The losses at the start of each search. */
  const searched: string[] = []
  let stale: string[] = []
  for (; ; await sleep(pollMs)) {
    const nodes = await Promise.all(
      peers.map(async ({ peerId, peers: address }) => ({ peerId, address, ...(await reportOf(admin, address)) })),
    )
    const all = nodes.flatMap(({ peerId, report }) => report?.losses.map((loss) => ({ peerId, loss })) ?? [])
    const leaves = nodes.reduce((sum, { report }) => sum + (report?.uncheckedLeaves ?? 0), 0)
    if (leaves !== least.leaves) least = { leaves, at: performance.now() }
    const isBusy =
      leaves > 0 ||
      nodes.some(({ isStarting }) => isStarting) ||
      all.some(({ loss }) => !loss.isAccepted && accepted.includes(loss.name))
    if (isBusy && performance.now() < least.at + stallMsMax) {
      onProgress(leaves)
      continue
    }
    const byName = Map.groupBy(all, ({ loss }) => `${loss.name} ${loss.isAccepted}`)
    const losses = Array.from(byName.values(), (same) => ({
      ...same[0]!.loss,
      nodes: same.map(({ peerId }) => peerId),
    }))
    // A node knows only the result of its last search, during which the peer with a copy may have been down. A search rewrites
    // packs, so an accepted loss gets one only if a node does not report it, and so may have a copy.
    const answering = nodes.filter(({ report }) => report !== undefined).length
    const isSearchDue = losses.some((loss) => !loss.isAccepted || loss.nodes.length < answering)
    const lacking = JSON.stringify(losses.map((loss) => [loss.name, loss.nodes]))
    if (accepted.length === 0 && isSearchDue && lacking !== searched.at(-1) && searched.length < searchesMax) {
      searched.push(lacking)
      stale = []
      for (const { peerId, address, report } of nodes) {
        if (report === undefined || report.losses.length === 0) continue
        const hasBegun = (await askNode(admin, address, '/losses', 'POST'))?.status === 204
        if (!hasBegun && report.losses.some(({ isAccepted }) => !isAccepted)) stale.push(peerId)
      }
      continue
    }
    return {
      losses,
      unchecked: nodes.flatMap(({ peerId, obstacle }) => {
        if (obstacle !== undefined) return `node ${peerId} ${obstacle}`
        return stale.includes(peerId) ? `node ${peerId} has not searched for copies again` : []
      }),
    }
  }
}

/** Has the nodes search for the values whose loss they have accepted, and waits for that. Without such a loss it returns at once. */
export async function searchAccepted(admin: Admin, waiting: Pick<Waiting, 'onProgress'>): Promise<void> {
  const nodes = await Promise.all((await membersOf(admin)).map(({ peers: address }) => reportOf(admin, address)))
  if (nodes.some(({ report }) => report?.losses.some(({ isAccepted }) => isAccepted))) await findLosses(admin, waiting)
}

/** A node also reports the removed peers that its settings still name. */
const membersOf = async (admin: Admin) => (await admin.status()).peers.filter(({ voter, learner }) => voter || learner)

async function reportOf(
  admin: Admin,
  address: string,
): Promise<{ report?: z.infer<typeof reportSchema>; obstacle?: string; isStarting?: boolean }> {
  const answer = await askNode(admin, address, '/losses')
  if (answer === undefined) return { obstacle: 'does not answer' }
  if (answer.status === 404) return { obstacle: 'must be upgraded before it can check its trails' }
  if (answer.status !== 200) return { obstacle: 'has not opened all its logs', isStarting: true }
  const report = lossReportIn(answer.body)
  if (report === undefined) return { obstacle: 'has sent a malformed answer' }
  return report.uncheckedLeaves === 0
    ? { report }
    : { report, obstacle: `could not check ${report.uncheckedLeaves} leaves yet` }
}

/**
 * Accepts losses on the nodes that report them. Nothing is deleted, and a node still takes a copy that appears later.
 * @param options.force - accepts them although a node that may have a copy was not checked.
 * @throws CipherlogError `ERR_NOT_FOUND`, `ERR_UNAVAILABLE`
 */
export async function acceptLosses(
  admin: Admin,
  names: readonly string[],
  { force = false, onProgress }: Pick<Waiting, 'onProgress'> & { readonly force?: boolean | undefined },
): Promise<ClusterLosses> {
  const { losses, unchecked } = await findLosses(admin, { onProgress })
  const unknown = names.find((name) => !losses.some((loss) => loss.name === name))
  if (unknown !== undefined) {
    throw new CipherlogError(
      'ERR_NOT_FOUND',
      `No node reports the loss ${unknown}. A name changes with the lost values; \`cipherlog cluster losses\` lists the present ones.`,
    )
  }
  if (unchecked.length > 0 && !force) {
    throw new CipherlogError(
      'ERR_UNAVAILABLE',
      `A copy may still exist, because ${unchecked[0]}. Nothing was accepted. If that node is lost anyway, add --force.`,
    )
  }
  const { peers } = await admin.status()
  for (const { name, nodes } of losses.filter((loss) => names.includes(loss.name) && !loss.isAccepted)) {
    for (const { peerId, peers: address } of peers.filter((peer) => nodes.includes(peer.peerId))) {
      const status = (await askNode(admin, address, `/losses/${name}`, 'POST'))?.status
      // With 409 the loss has changed meanwhile, or the node has taken the acceptance from the others. The result shows which.
      if (status !== 204 && status !== 409)
        throw new CipherlogError('ERR_UNAVAILABLE', `Node ${peerId} has not accepted the loss; repeat this command.`)
    }
  }
  return findLosses(admin, { onProgress, accepted: names })
}
