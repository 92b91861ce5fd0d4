/**
 * The cluster service for operators: Connect over HTTP/2, on the port that replicas use for each other.
 *
 * A caller must show the TLS key of a replica that the log lists. The holder of such a key can already take part in the
 * group's Raft, so the service gives it no new power. A connection with any other key ends before a byte of it is read.
 */
import { createServer, type Http2ServerRequest, type Http2ServerResponse, type ServerHttp2Session } from 'node:http2'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import type { TLSSocket } from 'node:tls'
import type { MessageInitShape } from '@bufbuild/protobuf'
import type { ServiceImpl } from '@connectrpc/connect'
import { connectNodeAdapter } from '@connectrpc/connect-node'
import {
  ClusterService,
  type GetMoveResponseSchema,
  type GetPlacementResponseSchema,
  type ChangeMembershipRequest,
  type PlacementStepSchema,
} from '@cipherlog/api'
import { CipherlogError, equalBytes, NotLeaderError, toHex, type Logger } from '@cipherlog/core'
import type { Order } from '@cipherlog/placement'
import type { ClusterApi, RequestedChange } from '../../node-api.ts'
import type { NodeGroups } from '../../pipeline/groups/node-groups.ts'
import type { Placement } from '../../pipeline/placement/placement-driver.ts'
import type { PlacementChoice } from '../placement-choice.ts'
import type { BackupSource } from '../backup/backup-source.ts'
import { parseAddress } from '../config/config.ts'
import { badRequest, refusal } from '../api/api-errors.ts'
import { boundDeadlines } from '../api/deadlines.ts'
import { endWhenGone } from '../net/keepalive.ts'
import { configurationMessage, statusMessage } from '../api/status-message.ts'
import { nodeUses } from '../../pipeline/placement/cluster-view.ts'

/** No request of this service is longer. */
const messageBytesMax = 65_536
const callMsMax = 60_000
const changesMax = 16
const sessionsMax = 32
/** A backup fetches several files at once, and a piece of each is in memory. */
const sessionMbMax = 16
/** A routing key is a namespace, a zero byte and a stored key. */
const routingKeyBytesMax = 641

export interface ClusterServerOptions {
  readonly cluster: ClusterApi
  /** Splits, merges and moves groups. */
  readonly groups: Pick<NodeGroups, 'split' | 'splitPointOf' | 'merge' | 'move' | 'find' | 'holds'>
  /** The view and the plan of the placement driver. Undefined if this node does not run it. */
  readonly placement: () => Placement | undefined
  readonly choice: PlacementChoice
  /** Answers requests below `/backup`. */
  readonly backups: Pick<BackupSource, 'answer'>
  /** Raw Ed25519 keys that may call. */
  readonly keys: () => readonly Uint8Array[]
  readonly logger: Logger
}

export interface ClusterServer {
  /** Takes a TLS connection of ALPN `h2` that has shown `key`. */
  accept(socket: TLSSocket, key: Uint8Array): void
  close(): Promise<void>
}

export function createClusterServer(options: ClusterServerOptions): ClusterServer {
  const { keys, logger } = options
  const sessions = new Set<ServerHttp2Session>()
  const server = createServer({ maxSessionMemory: sessionMbMax })
  server.on('session', (session) => {
    endWhenGone(session)
    sessions.add(session)
    session.on('close', () => sessions.delete(session))
    session.on('error', (error) => logger.debug({ error }, 'A connection of an administrator broke off.'))
  })
  const answer = connectNodeAdapter({
    routes: (router) => router.service(ClusterService, serviceOf(options)),
    readMaxBytes: messageBytesMax,
    jsonOptions: { ignoreUnknownFields: false },
    acceptCompression: [],
  })
  server.on('request', (request, response) => {
    if (request.url.startsWith('/backup')) {
      giveBackup(options.backups, request, response).catch((error: unknown) => {
        logger.warn({ err: error, path: request.url }, 'could not send a part of a backup to an administrator')
        response.stream.destroy()
      })
      return
    }
    boundDeadlines(request.headers, callMsMax)
    answer(request, response)
  })
  return {
    accept(socket, key) {
      if (sessions.size >= sessionsMax || !keys().some((listed) => equalBytes(listed, key))) {
        logger.warn(
          { key: toHex(key), address: socket.remoteAddress },
          'refused an administrator: its key is not listed',
        )
        socket.destroy()
        return
      }
      server.emit('connection', socket)
    },
    close() {
      for (const session of sessions) session.destroy()
      return Promise.resolve()
    },
  }
}

async function giveBackup(
  backups: ClusterServerOptions['backups'],
  request: Http2ServerRequest,
  response: Http2ServerResponse,
): Promise<void> {
  const { status, headers, body } = await backups.answer(request.method, request.url, request.headers['if-none-match'])
  response.writeHead(status, { ...headers })
  if (body === undefined) response.end()
  else await pipeline(Readable.from(body), response)
}

function serviceOf(options: ClusterServerOptions): ServiceImpl<typeof ClusterService> {
  const { cluster, groups, placement, choice, logger } = options
  const unary =
    <Request, Response>(method: string, handle: (request: Request) => Promise<Response>) =>
    async (request: Request): Promise<Response> => {
      try {
        return await handle(request)
      } catch (error) {
        throw refusal(logger, method, error)
      }
    }
  return {
    status: unary('Status', () => Promise.resolve(statusMessage(cluster.status()))),
    changeMembership: unary('ChangeMembership', async (request) => {
      const change = changeOf(request)
      logger.info({ change }, 'a membership change was requested')
      const { index, configuration } = await cluster.changeMembership(change)
      return { index: BigInt(index), configuration: configurationMessage(configuration) }
    }),
    transferLeadership: unary('TransferLeadership', async ({ to }) => {
      return { leaderId: await cluster.transferLeadership(to === '' ? undefined : checkPeerId('to', to)) }
    }),
    stepDown: unary('StepDown', async () => {
      await cluster.stepDown()
      return {}
    }),
    mergeGroups: unary('MergeGroups', async ({ left, right }) => {
      checkGroupId('left', left)
      checkGroupId('right', right)
      logger.info({ left: toHex(left), right: toHex(right) }, 'a merge of two groups was requested')
      return { order: BigInt(await groups.merge(left, right)) }
    }),
    moveGroup: unary('MoveGroup', async ({ group, comes, goes }) => {
      checkGroupId('group', group)
      for (const [field, peerId] of Object.entries({ comes, goes })) {
        if (peerId.length !== 0 && peerId.length !== 16) throw badRequest(field, 'must have 16 bytes, or none')
      }
      logger.info({ group: toHex(group), comes: toHex(comes), goes: toHex(goes) }, 'a move of a group was requested')
      const order = await groups.move(group, {
        ...(comes.length === 0 ? {} : { comes }),
        ...(goes.length === 0 ? {} : { goes }),
      })
      return { order: BigInt(order) }
    }),
    getMove: unary('GetMove', ({ group }) => {
      checkGroupId('group', group)
      return Promise.resolve(moveMessage(groups, toHex(group)))
    }),
    cancelMove: unary('CancelMove', ({ group, order }) => {
      checkGroupId('group', group)
      groups.find(toHex(group))?.move?.cancel(Number(order))
      return Promise.resolve({})
    }),
    getPlacementChoice: unary('GetPlacementChoice', () => Promise.resolve({ choice: choice.name })),
    splitGroup: unary('SplitGroup', async ({ group, at }) => {
      checkGroupId('group', group)
      if (at.length > routingKeyBytesMax) throw badRequest('at', `must have at most ${routingKeyBytesMax} bytes`)
      logger.info({ group: toHex(group), at: toHex(at) }, 'a split of a group was requested')
      return { order: BigInt(await groups.split(group, at.length === 0 ? undefined : at)) }
    }),
    findMiddle: unary('FindMiddle', async ({ group }) => {
      checkGroupId('group', group)
      return { at: (await groups.splitPointOf(group)) ?? new Uint8Array(0) }
    }),
    getPlacement: unary('GetPlacement', () => {
      const found = placement()
      if (found !== undefined) return Promise.resolve(placementMessage(found, choice))
      const { role, leaderId } = cluster.status()
      if (role !== 'leader') throw new NotLeaderError(leaderId)
      throw new CipherlogError(
        'ERR_UNAVAILABLE',
        'The placement driver does not run: the cluster has one log, or this leader has just begun.',
      )
    }),
  }
}

const transitions = ['auto', 'jointImplicit', 'jointExplicit'] as const
const changeTypes = ['addVoter', 'addLearner', 'remove'] as const

function changeOf({ transition: named, changes, force }: ChangeMembershipRequest): RequestedChange {
  const transition = named === '' ? 'auto' : transitions.find((each) => each === named)
  if (transition === undefined) throw badRequest('transition', `must be one of ${transitions.join(', ')}`)
  if (changes.length > changesMax) throw badRequest('changes', `must have at most ${changesMax} items`)
  return {
    transition,
    force,
    changes: changes.map(({ type: name, peerId }) => {
      const type = changeTypes.find((each) => each === name)
      if (type === undefined) throw badRequest('changes.type', `must be one of ${changeTypes.join(', ')}`)
      return { type, peer: checkPeerId('changes.peer_id', peerId) }
    }),
    addresses: changes.flatMap(({ peerId, peersAddress: peers, apiAddress: api }) => {
      if (peers === '' && api === '') return []
      if (parseAddress(peers) === undefined) throw badRequest('changes.peers_address', 'must be host:port')
      if (api.length > 272 || !/^https:\/\/[^\s/]+$/.test(api)) {
        throw badRequest('changes.api_address', 'must look like https://host:port')
      }
      return [{ peerId, peers, api }]
    }),
  }
}

function checkGroupId(field: string, id: Uint8Array): void {
  if (id.length !== 16) throw badRequest(field, 'must have 16 bytes')
}

function checkPeerId(field: string, id: string): string {
  if (!/^[0-9a-f]{32}$/.test(id)) throw badRequest(field, 'must have 32 lowercase hex digits')
  return id
}

function moveMessage(
  groups: ClusterServerOptions['groups'],
  group: string,
): MessageInitShape<typeof GetMoveResponseSchema> {
  const holdsCopy = groups.holds(group)
  const member = groups.find(group)
  const state = member?.move?.state
  if (member === undefined || state === undefined) return { holdsCopy }
  const {
    stage,
    order,
    comes = '',
    goes = '',
    reason = '',
    copiedBytes = 0,
    totalBytes = 0,
    lackingEntries = 0,
  } = state
  return {
    holdsCopy,
    stage,
    term: BigInt(member.replicator.status().term),
    order: BigInt(order),
    comes,
    goes,
    reason,
    copiedBytes: BigInt(copiedBytes),
    totalBytes: BigInt(totalBytes),
    lackingEntries: BigInt(lackingEntries),
  }
}

function placementMessage(
  { view, plan, paused }: Placement,
  { name, fault = '' }: PlacementChoice,
): MessageInitShape<typeof GetPlacementResponseSchema> {
  const uses = nodeUses(view)
  return {
    paused,
    choice: name,
    choiceFault: fault,
    nodes: view.nodes.map(({ id, zone, retired = false, seenMs, freeBytes }) => ({
      peerId: id,
      zone,
      retired,
      silentMs: BigInt(Math.round(view.nowMs - seenMs)),
      freeBytes: BigInt(freeBytes),
      ...uses.get(id)!,
    })),
    groups: view.groups.map(({ id, leader = '', leaderLoad, followerLoad, stateBytes, diskBytes, order }) => ({
      group: id,
      leaderId: leader,
      leaderLoad,
      followerLoad,
      stateBytes: BigInt(stateBytes),
      diskBytes: BigInt(diskBytes),
      order: order && stepOf(order),
    })),
    steps: [
      ...plan.orders.map(stepOf),
      ...plan.transfers.map(({ group, to, why }) => ({ kind: 'transfer', group, comes: to, why })),
    ],
    reasons: plan.reasons.map(({ wish, obstacle, group = '', node = '', says }) => {
      return { wish, obstacle, group, peerId: node, says }
    }),
  }
}

function stepOf(order: Order & { readonly why?: string }): MessageInitShape<typeof PlacementStepSchema> {
  const { kind, group, why = '' } = order
  if (kind === 'merge') return { kind, group, with: order.with, why }
  if (kind === 'split') return { kind, group, why }
  return { kind, group, comes: order.comes ?? '', goes: order.goes ?? '', why }
}
