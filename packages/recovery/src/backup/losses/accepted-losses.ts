/** Finds out which losses operators have accepted. The log does not record that, so one replica's claim is not enough. */
import { lossReportIn } from '@cipherlog/cluster/losses'
import { equalBytes } from '@cipherlog/core'
import { parsePosition, type CosignerSet } from '@cipherlog/format'
import type { Nodes } from '../../follow/nodes.ts'

/** The verified members of a log that serves. */
export interface LogMembers {
  readonly origin: string
  readonly members: CosignerSet
  /** The origins of the ended groups whose trails it has inherited. */
  readonly inherited?: readonly string[]
}

/**
 * @param logs - the root log comes first.
 * @returns those of the positions whose loss a quorum reports as accepted. The trail of an ended log is on the members of its
 *   successors, so the quorum may be that of any group with several members. A lone member must not hide the values of other
 *   groups, so it counts only together with a quorum of each other successor.
 */
export async function acceptedByQuorum(
  nodes: Pick<Nodes, 'all' | 'request'>,
  logs: readonly LogMembers[],
  positions: readonly string[],
): Promise<string[]> {
  const claims = await Promise.all(
    nodes.all.map(async (node) => {
      const answer = await nodes.request(node, '/losses')
      const losses = (answer?.status === 200 ? lossReportIn(answer.bytes)?.losses : undefined) ?? []
      const accepted = losses.flatMap((loss) =>
        loss.isAccepted ? loss.positions.map((at) => `${loss.origin}#${at}`) : [],
      )
      return { tlsKey: node.tlsKey, accepted: new Set(accepted) }
    }),
  )
  return positions.filter((position) => {
    const keys = claims.filter(({ accepted }) => accepted.has(position)).map(({ tlsKey }) => tlsKey)
    const { origin } = parsePosition(position)
    const agrees = ({ members: { members, quorum } }: LogMembers): boolean =>
      members.filter(({ tlsKey }) => keys.some((key) => equalBytes(key, tlsKey))).length >= quorum
    const deciders = logs.filter((log, at) => log.origin === origin || at === 0 || log.members.quorum > 1)
    const successors = logs.filter(({ inherited }) => inherited?.includes(origin))
    return deciders.some(agrees) || (successors.length > 0 && successors.every(agrees))
  })
}

const shownMax = 10

/** The warning of a backup that lacks only accepted losses. */
export function acceptedWarning(positions: readonly string[]): string {
  const more = positions.length > shownMax ? ' and the others in its backup.json' : ''
  return `The backup lacks ${positions.length === 1 ? 'the value' : 'the values'} at ${positions.slice(0, shownMax).join(', ')}${more}, whose loss operators have accepted. It has everything else, and a restore needs --force.`
}
