/** The API server around a node without a log, and clients of every protocol. */
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { request as httpsRequest, type RequestOptions } from 'node:https'
import { createClient } from '@connectrpc/connect'
import { createConnectTransport, createGrpcTransport, createGrpcWebTransport } from '@connectrpc/connect-node'
import {
  CipherlogService,
  fromConnectError,
  Health,
  type KeyQuery,
  type Proposal,
  type ProposalAnswer,
  type StatusQuery,
} from '@cipherlog/api'
import { CipherlogError, equalBytes, NotLeaderError, RefusedError, silentLogger, utf8 } from '@cipherlog/core'
import type { NodeApi } from '../../node-api.ts'
import { createApiServer, type ApiServerOptions } from './http.ts'
import { createMetrics } from '../telemetry/metrics.ts'
import { browserTlsIdentity, pinnedTlsIdentity } from '../net/tls.ts'

export const pinned = pinnedTlsIdentity(new Uint8Array(32).fill(5), 'cipherlog-node')
export const browser = browserTlsIdentity(['127.0.0.1'])

/** A node without a log: its answers depend only on the request. `signed` decides the outcome of a proposal. */
export class PlainNode implements NodeApi {
  readonly hanging: ((answer: ProposalAnswer) => void)[] = []
  readonly watching: AbortSignal[] = []
  body = utf8('b')
  readonly #leaf = {
    generation: 1,
    leaf: 5,
    record: utf8('r'),
    signed: utf8('s'),
    proof: { hashes: [new Uint8Array(32).fill(1), new Uint8Array(32).fill(2)], checkpoint: 'note' },
  }
  events: Uint8Array[] | undefined
  isReady = true

  propose(proposal: Proposal): Promise<ProposalAnswer> {
    const { signed, body } = proposal
    if (equalBytes(signed, utf8('not leader'))) return Promise.reject(new NotLeaderError('00ff'))
    if (equalBytes(signed, utf8('gap'))) return Promise.reject(new RefusedError('ERR_SEQUENCE_GAP', 'Too high.'))
    if (equalBytes(signed, utf8('bug'))) return Promise.reject(new TypeError('secret of /var/lib'))
    if (equalBytes(signed, utf8('hang'))) return new Promise((resolve) => this.hanging.push(resolve))
    return Promise.resolve({ applied: utf8(`${signed.length} ${body.length}`), duplicate: proposal.receipt })
  }
  status({ keyUses = false }: StatusQuery = {}) {
    return {
      keyUses: keyUses ? [{ keyset: '03'.repeat(16), keyEpoch: 1, entries: 5, bytes: 6, hasEnded: false }] : undefined,
      origin: 'example.org/log/0011/00/0',
      cluster: '00'.repeat(32),
      group: '00'.repeat(16),
      generation: 0,
      peerId: '01'.repeat(16),
      role: 'leader',
      leaderId: undefined,
      term: 3,
      commitIndex: 9,
      appliedIndex: 8,
      treeSize: 7,
      publishedSize: 6,
      registryNumber: 1,
      logTime: 1_700_000_000_000,
      peers: [
        {
          peerId: '02'.repeat(16),
          apiAddress: 'https://b',
          peersAddress: 'b:7444',
          connected: true,
          matchIndex: 9,
          learner: false,
          voter: true,
          incarnation: 0x02020202,
          state: 'replicate',
          nextIndex: 10,
          paused: false,
          inflight: 1,
          pendingSnapshot: 0,
          trailFrom: 256,
          rulesVersionMax: 2,
        },
      ],
      mode: 'development',
      trailFrom: 0,
      version: '0.1.0',
      provingKeys: 'none',
      rulesVersion: 1,
      paused: undefined,
      rulesVersionMax: 2,
      configuration: {
        voters: ['02'.repeat(16)],
        learners: [],
        votersOutgoing: [],
        learnersNext: [],
        autoLeave: false,
      },
      membership: 'voter',
      compactedIndex: 4,
      snapshotIndex: 5,
      damagedEntries: 0,
      inDoubt: false,
    } as const
  }
  keyEvents(from: number, max: number) {
    return Promise.resolve(this.events ?? [utf8(`${from} ${max}`)])
  }
  checkpoint() {
    return Promise.resolve({ checkpoint: 'note\n', policyChain: utf8('c'), lastLeaf: utf8('l'), proof: [utf8('p')] })
  }
  receipt(leaf: number, waitMs: number) {
    return Promise.resolve(utf8(`${leaf} ${waitMs}`))
  }
  leaf(index: number) {
    if (index > 6) return Promise.reject(new CipherlogError('ERR_NOT_FOUND', 'There is no such leaf yet.'))
    return Promise.resolve({ record: utf8('r'), signed: utf8('s'), body: this.body, wraps: utf8('w') })
  }
  value({ key, linearizable }: { key: Uint8Array; linearizable: boolean }) {
    const value = {
      leaf: 5,
      command: 2,
      record: utf8('r'),
      signed: utf8(String(linearizable)),
      ciphertext: utf8('x'),
      tlogProof: 'p',
    }
    return Promise.resolve({ value: key[0] === 1 ? value : undefined, appliedLeafCount: 7 })
  }
  /** One leaf holds all values. Its second half is not answered. */
  values({ keys }: { keys: readonly Uint8Array[] }) {
    const values = keys.map((key, command) => (key[0] === 1 ? this.#commandOf(command) : undefined))
    return Promise.resolve({ values: values.slice(0, Math.ceil(keys.length / 2)), appliedLeafCount: 7 })
  }
  list({ after, max }: { after: Uint8Array; max: number }) {
    const values = Array.from({ length: Math.min(max, 3) }, (_, command) => this.#commandOf(command))
    return Promise.resolve({ values, next: after.length === 0 ? utf8('next') : undefined, appliedLeafCount: 7 })
  }
  history({ before, max }: { before?: { leaf: number } | undefined; max: number }) {
    const values = Array.from({ length: Math.min(max, 2) }, (_, command) => this.#commandOf(command))
    const next = before === undefined ? { generation: 1, leaf: 3, command: 4 } : undefined
    return Promise.resolve({ values, next, appliedLeafCount: 7 })
  }
  #commandOf(command: number) {
    return { leaf: this.#leaf, command, ciphertext: utf8(`c${command}`) }
  }
  cell({ key }: { key: Uint8Array }) {
    const cell = { cellProof: utf8('c'), batchRecord: utf8('b'), tlogProof: 'p' }
    return Promise.resolve(key.length === 0 ? cell : undefined)
  }
  cells({ after, max }: { after: Uint8Array; max: number }) {
    const cells = Array.from({ length: Math.min(max, 2) }, (_, i) => ({
      key: utf8(`k${i}`),
      names: Array.from({ length: i }, () => utf8('n')),
    }))
    return Promise.resolve({ cells, more: after.length === 0, appliedLeafCount: 7 })
  }
  envelopes({ after, max }: { after: Uint8Array; max: number }) {
    const offered = { id: utf8('o'), wraps: utf8('ow'), madeBy: utf8('r') }
    const envelopes = [
      { fixed: after, wraps: utf8(`${max}`) },
      { fixed: utf8('f'), wraps: utf8('w'), offered },
    ]
    return Promise.resolve({ envelopes, next: after.length === 0 ? utf8('next') : undefined })
  }
  erasures() {
    return { statement: undefined, step: undefined, leaves: [0, 0] as const }
  }
  envelope(id: Uint8Array) {
    return Promise.resolve({ fixed: id, wraps: utf8('w') })
  }
  session(client: Uint8Array, number?: number) {
    const lastAnswer = number === undefined ? undefined : utf8(`last of ${number}`)
    return Promise.resolve({ highWaterMark: client[0]!, open: [{ number: 4, lastSequence: 2 }], lastAnswer })
  }
  findCommand({ client, namespace, idempotencyKey }: KeyQuery) {
    if (idempotencyKey[31] !== 1) return Promise.resolve(undefined)
    return Promise.resolve({ generation: client[0]!, leaf: namespace.length, command: 3 })
  }
  async *watch({ fromLeaf }: { fromLeaf: number }, signal: AbortSignal) {
    this.watching.push(signal)
    for (let leaf = fromLeaf; leaf < 7; leaf++) yield { leaf, record: utf8('r'), signed: utf8('s'), body: this.body }
    await new Promise((resolve) => signal.addEventListener('abort', resolve))
  }
  trailFile(path: string) {
    const bytes = utf8('0123456789'.repeat(100_000))
    if (path !== 'tile/bundle/000') return Promise.resolve(undefined)
    const read = (start: number, length: number) => Promise.resolve(bytes.slice(start, start + length))
    return Promise.resolve({ size: bytes.length, immutable: false, read })
  }
  bodiesArePublic() {
    return false
  }
  ready() {
    return { ok: this.isReady, reasons: this.isReady ? [] : ['no leader'] }
  }
}

const closers: (() => Promise<void>)[] = []
export async function closeAll(): Promise<void> {
  for (const close of closers.splice(0)) await close()
}

export async function start(options: Partial<ApiServerOptions> = {}) {
  const node = new PlainNode()
  const server = createApiServer({
    node,
    metrics: createMetrics(),
    listen: { host: '127.0.0.1', port: 0 },
    tls: [pinned, browser],
    logger: silentLogger,
    closeMsMax: 20,
    ...options,
  })
  const address = await server.start()
  closers.push(() => server.close())
  const baseUrl = `https://127.0.0.1:${address.port}`
  const transport = { baseUrl, nodeOptions: { rejectUnauthorized: false } }
  return {
    node,
    server,
    address,
    client: createClient(CipherlogService, createConnectTransport({ ...transport, httpVersion: '2' })),
    client1: createClient(CipherlogService, createConnectTransport({ ...transport, httpVersion: '1.1' })),
    grpc: createClient(CipherlogService, createGrpcTransport(transport)),
    health: createClient(Health, createGrpcTransport(transport)),
    grpcWeb: createClient(CipherlogService, createGrpcWebTransport({ ...transport, httpVersion: '1.1' })),
    http: (path: string, request: RequestOptions & { body?: string | Uint8Array } = {}) =>
      http(address.port, path, request),
  }
}

/** One plain HTTP/1.1 request, as curl would send it. */
async function http(port: number, path: string, { body, ...options }: RequestOptions & { body?: string | Uint8Array }) {
  const request = httpsRequest({ port, path, host: '127.0.0.1', rejectUnauthorized: false, agent: false, ...options })
  request.end(body)
  const [response] = (await once(request, 'response')) as [IncomingMessage]
  const chunks: Buffer[] = []
  for await (const chunk of response) chunks.push(chunk as Buffer)
  return { status: response.statusCode, headers: response.headers, text: Buffer.concat(chunks).toString() }
}

export const service = '/cipherlog.v1.CipherlogService'
export const json = { method: 'POST', headers: { 'content-type': 'application/json' } }
export const codeOf = (promise: Promise<unknown>): Promise<string> =>
  promise.then(
    () => 'no error',
    (error: unknown) => fromConnectError(error).code,
  )
