/**
 * Calls the cluster service, for holders of a replica's keys: `cipherlog cluster …` and other tools of operators.
 *
 * Both sides show Ed25519 keys and compare them. The client sends nothing before the replica has shown a key that the
 * caller accepts.
 */
import { connect as connectHttp2, type ClientHttp2Session } from 'node:http2'
import { PassThrough, pipeline } from 'node:stream'
import { createClient } from '@connectrpc/connect'
import { createConnectTransport } from '@connectrpc/connect-node'
import {
  ClusterService,
  fromConnectError,
  type Configuration,
  type GetMoveResponse,
  type GetPlacementResponse,
  type StatusResponse,
} from '@cipherlog/api'
import { CipherlogError } from '@cipherlog/core'
import type { RequestedChange } from '../../node-api.ts'
import { endWhenGone } from '../net/keepalive.ts'
import { connectToPeerPort, unavailable, type ClusterClientOptions } from '../net/peer-port.ts'

/** A change waits until a joint configuration is left. */
const callMsMax = 30_000
/** Bytes of a backup that may be under way. */
const windowBytes = 4_194_304

export type { ClusterClientOptions }

/** Peer ids, 16 bytes each. */
export interface ExchangedNodes {
  readonly comes?: Uint8Array
  readonly goes?: Uint8Array
}

/**
 * Every call throws the error with which the replica refused it, as in packages/api. It throws `ERR_UNAVAILABLE` if the
 * replica cannot be reached.
 */
export interface ClusterClient {
  status(): Promise<StatusResponse>
  changeMembership(change: Partial<RequestedChange> & Pick<RequestedChange, 'changes'>): Promise<{
    readonly index: number
    readonly configuration: Configuration
  }>
  /** @returns the new leader. */
  transferLeadership(to?: string): Promise<string>
  stepDown(): Promise<void>
  /** @param at - first routing key of the upper half; default: near the middle. @returns the number of the order. */
  splitGroup(group: Uint8Array, at?: Uint8Array): Promise<number>
  /** Where to split a group. Undefined if this node has no replica of it, or its keys cannot be divided. */
  findMiddle(group: Uint8Array): Promise<Uint8Array | undefined>
  /** Merges two adjacent groups. @param right - begins where `left` ends. @returns the number of the order. */
  mergeGroups(left: Uint8Array, right: Uint8Array): Promise<number>
  /**
   * Adds, removes or replaces a node of a group.
   * @param change - peer ids, at least one.
   * @returns the number of the order.
   */
  moveGroup(group: Uint8Array, change: ExchangedNodes): Promise<number>
  /** This node's view of a group's open or last move. */
  getMove(group: Uint8Array): Promise<GetMoveResponse>
  /** Makes this node refuse the open move of a group whenever it leads. @param order - the number of that move. */
  cancelMove(group: Uint8Array, order: number): Promise<void>
  /** The name of the choice that this node's placement driver uses. */
  placementChoice(): Promise<string>
  /** The view and the plan of the placement driver. */
  placement(): Promise<GetPlacementResponse>
  /**
   * Asks for a part of a backup (backup-source.ts).
   * @param path - the part after `/backup`.
   * @param tag - the ETag of the caller's copy. The answer is 304 if the file is unchanged.
   */
  backup(path: string, options?: { readonly method?: 'POST'; readonly tag?: string | undefined }): Promise<BackupAnswer>
  /** The key with which the replica has authenticated itself. */
  readonly tlsKey: Uint8Array
  close(): void
}

export interface BackupAnswer {
  readonly status: number
  readonly headers: Readonly<Record<string, string | undefined>>
  /** The caller must read it to its end. It fails with `ERR_UNAVAILABLE` if the connection breaks. */
  readonly body: AsyncIterable<Uint8Array>
}

/**
 * Connects to one replica. Only the leader accepts changes. Any other replica refuses them with `ERR_NOT_LEADER`, and
 * its status names the leader with its address.
 * @throws CipherlogError `ERR_UNAVAILABLE`, `ERR_PEER_KEY`: nothing was sent.
 */
export async function connectCluster(options: ClusterClientOptions): Promise<ClusterClient> {
  const socket = await connectToPeerPort(options, 'h2')
  const session = connectHttp2('https://replica', {
    createConnection: () => socket,
    settings: { initialWindowSize: windowBytes },
  })
  session.once('connect', () => {
    // The caller may have closed it at once.
    if (!session.destroyed) session.setLocalWindowSize(windowBytes)
  })
  const client = createClient(
    ClusterService,
    createConnectTransport({
      baseUrl: 'https://replica',
      httpVersion: '2',
      sessionManager: managerOf(session),
      acceptCompression: [],
      defaultTimeoutMs: callMsMax,
    }),
  )
  session.on('error', () => undefined)
  endWhenGone(session)
  const call = async <T>(run: () => Promise<T>): Promise<T> => {
    if (session.closed || session.destroyed) throw unavailable('the connection is closed')
    try {
      return await run()
    } catch (error) {
      throw fromConnectError(error)
    }
  }
  return {
    tlsKey: socket.acceptedKey,
    status: () => call(() => client.status({})),
    changeMembership: ({ changes, transition = 'auto', addresses = [], force = false }) =>
      call(async () => {
        const { index, configuration } = await client.changeMembership({
          transition,
          force,
          changes: changes.map(({ type, peer }) => {
            const known = addresses.find(({ peerId }) => peerId === peer)
            return { type, peerId: peer, peersAddress: known?.peers ?? '', apiAddress: known?.api ?? '' }
          }),
        })
        return { index: Number(index), configuration: configuration! }
      }),
    transferLeadership: (to = '') => call(async () => (await client.transferLeadership({ to })).leaderId),
    stepDown: () => call(async () => void (await client.stepDown({}))),
    findMiddle: (group) =>
      call(async () => {
        const { at } = await client.findMiddle({ group })
        return at.length === 0 ? undefined : at
      }),
    splitGroup: (group, at = new Uint8Array(0)) =>
      call(async () => Number((await client.splitGroup({ group, at })).order)),
    mergeGroups: (left, right) => call(async () => Number((await client.mergeGroups({ left, right })).order)),
    moveGroup: (group, change) => call(async () => Number((await client.moveGroup({ group, ...change })).order)),
    getMove: (group) => call(() => client.getMove({ group })),
    cancelMove: (group, order) => call(async () => void (await client.cancelMove({ group, order: BigInt(order) }))),
    placementChoice: () => call(async () => (await client.getPlacementChoice({})).choice),
    placement: () => call(() => client.getPlacement({})),
    backup: (path, options) => call(() => askBackup(session, path, options)),
    close() {
      session.destroy()
      // A graceful close would wait for a replica that may be gone.
      socket.destroy()
    },
  }
}

export function askBackup(
  session: ClientHttp2Session,
  path: string,
  { method, tag }: Parameters<ClusterClient['backup']>[1] & object = {},
): Promise<BackupAnswer> {
  const headers = {
    ':method': method ?? 'GET',
    ':path': `/backup${path}`,
    ...(tag === undefined ? {} : { 'if-none-match': tag }),
  }
  const stream = session.request(headers, { endStream: true })
  // Otherwise a replica that hangs would keep the backup waiting forever.
  stream.setTimeout(callMsMax, () => stream.destroy(unavailable('it has stopped sending')))
  return new Promise((resolve, reject) => {
    stream.once('error', (error) => reject(unavailable(error.message, error)))
    stream.once('close', () => reject(unavailable('the connection was cut')))
    stream.once('response', (answer) => {
      const status = answer[':status'] ?? 0
      // Reading starts at once, because a stream that closes before it is read looks truncated.
      const body = new PassThrough()
      pipeline(stream, body, () => {
        // The reader of the body gets the error.
      })
      // If the connection ends while bytes are still unread, Node closes the stream without an error or an end.
      stream.once('close', () => stream.readableEnded || body.destroy(unavailable('the connection was cut')))
      resolve({ status, headers: answer as BackupAnswer['headers'], body: piecesOf(body) })
    })
  })
}

/** @throws CipherlogError `ERR_UNAVAILABLE` if the stream breaks off. */
async function* piecesOf(body: PassThrough): AsyncGenerator<Uint8Array> {
  try {
    for await (const piece of body) yield piece as Uint8Array
  } catch (error) {
    throw error instanceof CipherlogError ? error : unavailable((error as Error).message, error)
  }
}

/** One connection. It is not opened again after a failure. */
function managerOf(session: ClientHttp2Session) {
  return {
    authority: 'https://replica',
    request: (method: string, path: string, headers: object, options: object) =>
      Promise.resolve(session.request({ ...headers, ':method': method, ':path': path }, options)),
    notifyResponseByteRead(): void {},
  }
}
