/**
 * The methods of the API, on top of {@link NodeApi}. This module checks the type and size of each request, converts
 * between Protobuf messages and the types of the node, and turns errors into Connect errors. It decides nothing about
 * the log.
 */
import { create } from '@bufbuild/protobuf'
import { Code, type ConnectError, type HandlerContext, type ServiceImpl } from '@connectrpc/connect'
import {
  type CipherlogService,
  FindCommandResponseSchema,
  GetCellResponseSchema,
  GetCheckpointResponseSchema,
  GetEnvelopeResponseSchema,
  GetErasuresResponseSchema,
  GetGroupsResponseSchema,
  GetHistoryResponseSchema,
  GetKeyEventsResponseSchema,
  GetLeafResponseSchema,
  GetReceiptResponseSchema,
  GetSessionResponseSchema,
  GetValueResponseSchema,
  GetValuesResponseSchema,
  ListCellsResponseSchema,
  ListEnvelopesResponseSchema,
  ListValuesResponseSchema,
  ProposeResponseSchema,
  toConnectError,
  toProvenCommands,
  followedHeader,
  groupHeader,
  knownLeavesMax,
  valuesMax,
  WatchResponseSchema,
  witnessedHeader,
  type ProposeRequest,
  type GetCellRequest,
  type WatchRequest,
  type WatchResponse,
} from '@cipherlog/api'
import { tracing } from '@cipherlog/api/tracing'
import { CipherlogError, type Logger } from '@cipherlog/core'
import { bodiesBytesMax, bundleBytesMax, commandsPerBundleMax, keyBytesMax } from '@cipherlog/format'
import { type NodeApi, type ProposalAnswer, type SignedReader } from '../../node-api.ts'
import { unreadAnswerKey } from './answer-budget.ts'
import { followedOf } from './proposals-in-flight.ts'
import { proposeStream } from './propose-stream.ts'
import { askedNode, witnessedNode, type NodeOfGroup } from './route-group.ts'
import { undecodedBytesKey, type RequestBudget } from './request-budget.ts'
import { statusMessage } from './status-message.ts'

/** A signed CBOR array: bundle or key event of at most 1 MiB, signatures, heads of CBOR. */
const signedBytesMax = bundleBytesMax + 4096
const receiptWaitMsMax = 30_000
/** Answers with many values end before this size, unless it is that of the first one. */
const valuesBytesMax = 4_194_304
/** Key events in one answer. */
const keyEventsMax = 1000

export interface ProposeOptions {
  readonly node: NodeApi
  readonly budget: RequestBudget
  readonly logger: Logger
}

export interface ApiServiceOptions {
  /** For the root log. */
  readonly node: NodeApi
  readonly nodeOfGroup?: NodeOfGroup | undefined
  readonly propose: Propose
  /** Larger answers are refused before they are encoded. */
  readonly answerBytesMax: number
  /** Aborted when the host stops: streams then end. */
  readonly draining: AbortSignal
  readonly logger: Logger
}

/** @param asked - the node for the log that the proposal is for; default: for the root log. */
export type Propose = (request: ProposeRequest, asked?: NodeApi) => Promise<ProposalAnswer>

/** Checks and counts a proposal, for every protocol. */
export function createPropose({ node, budget, logger }: ProposeOptions): Propose {
  return async ({ kind, signed, body, receipt, traceparent }, asked = node) => {
    if (kind < 1 || kind > 4) {
      throw badRequest('kind', 'is 1 (key event), 2 (session opening), 3 (command bundle) or 4 (quarantine)')
    }
    checkBytes('signed', signed, 1, signedBytesMax)
    checkBytes('body', body, 0, kind === 3 ? bodiesBytesMax : 0)
    const bytes = signed.length + body.length
    budget.take(bytes)
    try {
      const answer = await traced({ name: 'cipherlog.propose', traceparent }, () =>
        asked.propose({ kind, signed, body, receipt }),
      )
      const { followed } = asked
      return followed === undefined ? answer : { ...answer, followed }
    } catch (error) {
      // On a stream the error becomes an answer, so it is logged here.
      refusal(logger, 'Propose', error)
      throw error
    } finally {
      budget.give(bytes)
    }
  }
}

/** Runs work for a client, and records it if this process has traces. @param traceparent - of the client, or empty. */
function traced<T>(
  { name, traceparent }: { readonly name: string; readonly traceparent: string },
  work: () => Promise<T>,
): Promise<T> {
  const traces = tracing()
  if (traces === undefined) return work()
  return traces.run({ name, kind: 'server', ...(traceparent === '' ? {} : { parent: traceparent }) }, work)
}

/**
 * The Connect error for an error that a handler threw. Faults of this node are logged, and the client learns only their
 * code.
 */
function refusal(logger: Logger, method: string, error: unknown): ConnectError {
  const refused = toConnectError(error)
  if (refused.code === Code.Internal) logger.error({ method, error }, 'A request failed by a fault of this node.')
  return refused
}

export function createApiService(options: ApiServiceOptions): ServiceImpl<typeof CipherlogService> {
  const { node, nodeOfGroup, propose, answerBytesMax, draining, logger } = options
  const provenAsWanted = (asked: NodeApi, { requestHeader }: HandlerContext): NodeApi =>
    requestHeader.has(witnessedHeader) ? witnessedNode(asked) : asked
  const nodeFor = (context: HandlerContext): NodeApi =>
    provenAsWanted(askedNode(context.requestHeader.get(groupHeader) ?? undefined, node, nodeOfGroup), context)
  const manyBytesMax = Math.min(valuesBytesMax, answerBytesMax / 2)

  const unary =
    <Request, Response extends object>(
      method: string,
      handle: (request: Request, node: NodeApi, context: HandlerContext) => Promise<Response>,
    ) =>
    async (request: Request, context: HandlerContext): Promise<Response> => {
      try {
        const asked = nodeFor(context)
        const traceparent = context.requestHeader.get('traceparent') ?? ''
        const answer = await traced({ name: `cipherlog.${method}`, traceparent }, () => handle(request, asked, context))
        admitAnswer(answer, context)
        if (asked.followed !== undefined) context.responseHeader.set(followedHeader, `${asked.followed}`)
        return answer
      } catch (error) {
        throw refusal(logger, method, error)
      }
    }

  /** Before it is encoded. @throws CipherlogError `ERR_REQUEST_TOO_LARGE`, `ERR_BUSY` */
  function admitAnswer(answer: object, context: HandlerContext): void {
    const bytes = bytesIn(answer)
    if (bytes > answerBytesMax) {
      throw new CipherlogError(
        'ERR_REQUEST_TOO_LARGE',
        `The answer has more than ${answerBytesMax} bytes; ask for less, or in binary instead of JSON.`,
      )
    }
    context.values.get(unreadAnswerKey)?.hold(bytes)
  }

  async function* streaming<Response>(method: string, responses: AsyncIterable<Response>): AsyncGenerator<Response> {
    try {
      yield* responses
    } catch (error) {
      throw refusal(logger, method, error)
    }
  }

  function leavesOf(
    method: string,
    { fromLeaf, namespace, generation, knownSize, reader, singleBodies }: Omit<WatchRequest, '$typeName'>,
    lastLeaf: number | undefined,
    context: HandlerContext,
  ): AsyncGenerator<WatchResponse> {
    const signal = AbortSignal.any([context.signal, draining])
    async function* leaves() {
      if (namespace !== '') checkNamespace(namespace)
      const query = {
        fromLeaf: safeNumber('from_leaf', fromLeaf),
        lastLeaf,
        namespace: namespace === '' ? undefined : namespace,
        generation: generationOf(generation),
        knownSize: safeNumber('known_size', knownSize),
        reader: readerOf(reader),
        singleBodies,
      }
      const asked = nodeFor(context)
      for await (const { leaf, record, signed, body, withheld = [] } of asked.watch(query, signal)) {
        const answer = create(WatchResponseSchema, {
          leaf: BigInt(leaf),
          record,
          signed,
          body,
          withheld: [...withheld],
          ...followedOf(asked),
        })
        admitAnswer(answer, context)
        yield answer
        context.values.get(unreadAnswerKey)?.settle()
      }
      if (draining.aborted) {
        throw new CipherlogError('ERR_UNAVAILABLE', 'The replica is stopping; go on with another one.')
      }
    }
    return streaming(method, leaves())
  }

  return {
    async propose(request, context) {
      context.values.get(undecodedBytesKey)?.settle()
      try {
        const { applied, duplicate, ...rest } = await propose(request, nodeFor(context))
        return create(ProposeResponseSchema, {
          tag: request.tag,
          outcome: { case: 'answer', value: { applied, duplicate, ...followedOf(rest) } },
        })
      } catch (error) {
        throw toConnectError(error)
      }
    },

    proposeStream(requests, context) {
      const undecoded = context.values.get(undecodedBytesKey)
      const settled = async (request: ProposeRequest): Promise<ProposalAnswer> => {
        undecoded?.settle()
        return propose(request, nodeFor(context))
      }
      return streaming('ProposeStream', proposeStream(requests, { propose: settled, gone: context.signal, draining }))
    },

    status: unary('Status', async ({ keyUses }, node) => statusMessage(node.status({ keyUses }))),

    getKeyEvents: unary('GetKeyEvents', async ({ from, max }, node) => {
      const count = max === 0 ? keyEventsMax : Math.min(max, keyEventsMax)
      const events = await node.keyEvents(safeNumber('from', from), count)
      let bytes = 0
      const signed = events.filter((event, i) => (bytes += event.length) <= answerBytesMax || i === 0)
      return create(GetKeyEventsResponseSchema, { signed })
    }),

    getCheckpoint: unary('GetCheckpoint', async (_request, node) => {
      const { checkpoint, policyChain, lastLeaf, proof } = await node.checkpoint()
      return create(GetCheckpointResponseSchema, { checkpoint, policyChain, lastLeaf, proof: [...proof] })
    }),

    getGroups: unary('GetGroups', async (_request, _asked, context) => {
      const root = provenAsWanted(node, context)
      if (root.groups === undefined) throw knowsOneLog()
      const { checkpoint, lastLeaf, proof, entries, nodes } = await root.groups()
      return create(GetGroupsResponseSchema, {
        checkpoint,
        lastLeaf,
        proof: [...proof],
        entries: [...entries],
        nodes: nodes.map(({ peerId, apiAddress }) => ({ peerId, apiAddress })),
      })
    }),

    getReceipt: unary('GetReceipt', async ({ leaf, waitMs, generation }, node, context) => {
      const signal = AbortSignal.any([context.signal, draining])
      const receipt = await node.receipt(
        safeNumber('leaf', leaf),
        Math.min(waitMs, receiptWaitMsMax),
        signal,
        generationOf(generation),
      )
      return create(GetReceiptResponseSchema, { receipt })
    }),

    getLeaf: unary('GetLeaf', async ({ leaf, generation, reader }, node) => {
      const { withheld = [], ...stored } = await node.leaf(
        safeNumber('leaf', leaf),
        generationOf(generation),
        readerOf(reader),
      )
      return create(GetLeafResponseSchema, { ...stored, withheld: [...withheld] })
    }),

    getValue: unary('GetValue', async ({ namespace, key, linearizable, reader }, node) => {
      checkNamespace(namespace)
      checkBytes('key', key, 1, keyBytesMax)
      const { value, appliedLeafCount } = await node.value({
        namespace,
        key,
        linearizable,
        reader: readerOf(reader),
      })
      const head = { found: value !== undefined, appliedLeafCount: BigInt(appliedLeafCount) }
      if (value === undefined) return create(GetValueResponseSchema, head)
      return create(GetValueResponseSchema, { ...head, ...value, leaf: BigInt(value.leaf) })
    }),

    getValues: unary('GetValues', async ({ namespace, keys, linearizable, reader, knownLeaves }, node) => {
      checkNamespace(namespace)
      if (keys.length < 1 || keys.length > valuesMax) throw badRequest('keys', `has 1 to ${valuesMax} keys`)
      for (const key of keys) checkBytes('keys', key, 1, keyBytesMax)
      checkKnown(knownLeaves)
      const { values, appliedLeafCount } = await node.values({
        namespace,
        keys,
        linearizable,
        reader: readerOf(reader),
        knownLeaves,
        bytesMax: manyBytesMax,
      })
      return create(GetValuesResponseSchema, {
        found: toProvenCommands(values),
        answered: values.length,
        appliedLeafCount: BigInt(appliedLeafCount),
      })
    }),

    listValues: unary(
      'ListValues',
      async ({ namespace, prefix, after, max, linearizable, reader, knownLeaves }, node) => {
        checkNamespace(namespace)
        checkBytes('prefix', prefix, 0, keyBytesMax)
        checkBytes('after', after, 0, keyBytesMax)
        checkKnown(knownLeaves)
        const { values, next, appliedLeafCount } = await node.list({
          namespace,
          prefix,
          after,
          max: max === 0 ? valuesMax : Math.min(max, valuesMax),
          linearizable,
          reader: readerOf(reader),
          knownLeaves,
          bytesMax: manyBytesMax,
        })
        return create(ListValuesResponseSchema, {
          found: toProvenCommands(values),
          ...(next === undefined ? {} : { next }),
          appliedLeafCount: BigInt(appliedLeafCount),
        })
      },
    ),

    getHistory: unary(
      'GetHistory',
      async ({ namespace, key, before, max, linearizable, reader, knownLeaves }, node) => {
        checkNamespace(namespace)
        checkBytes('key', key, 1, keyBytesMax)
        checkKnown(knownLeaves)
        if (before !== undefined && before.command > commandsPerBundleMax) {
          throw badRequest('before.command', `is at most ${commandsPerBundleMax}`)
        }
        const { values, next, appliedLeafCount } = await node.history({
          namespace,
          key,
          before: before && {
            generation: safeNumber('before.generation', before.generation),
            leaf: safeNumber('before.leaf', before.leaf),
            command: before.command,
          },
          max: max === 0 ? valuesMax : Math.min(max, valuesMax),
          linearizable,
          reader: readerOf(reader),
          knownLeaves,
          bytesMax: manyBytesMax,
        })
        return create(GetHistoryResponseSchema, {
          found: toProvenCommands(values),
          ...(next && {
            next: { generation: BigInt(next.generation), leaf: BigInt(next.leaf), command: next.command },
          }),
          appliedLeafCount: BigInt(appliedLeafCount),
        })
      },
    ),

    getCell: unary('GetCell', async ({ namespace, key, reader }, node) => {
      checkNamespace(namespace)
      checkBytes('key', key, 0, keyBytesMax)
      const cell = await node.cell({ namespace, key, reader: readerOf(reader) })
      return create(GetCellResponseSchema, { found: cell !== undefined, ...cell })
    }),

    listCells: unary('ListCells', async ({ namespace, after, max, linearizable, reader }, node) => {
      checkNamespace(namespace)
      checkBytes('after', after, 0, keyBytesMax)
      const { cells, more, appliedLeafCount } = await node.cells({
        namespace,
        after,
        max: max === 0 ? valuesMax : Math.min(max, valuesMax),
        linearizable,
        reader: readerOf(reader),
      })
      return create(ListCellsResponseSchema, {
        cells: cells.map(({ key, names }) => ({ key, names: [...names] })),
        more,
        appliedLeafCount: BigInt(appliedLeafCount),
      })
    }),

    getErasures: unary('GetErasures', (_request, node) => {
      const { statement = new Uint8Array(0), step = '', leaves } = node.erasures()
      const [leavesDone, leavesTotal] = leaves.map(BigInt)
      return Promise.resolve(create(GetErasuresResponseSchema, { statement, step, leavesDone, leavesTotal }))
    }),

    getEnvelope: unary('GetEnvelope', async ({ id, reader }, node) => {
      checkBytes('id', id, 32, 32)
      return create(GetEnvelopeResponseSchema, { ...(await node.envelope(id, readerOf(reader))) })
    }),

    listEnvelopes: unary('ListEnvelopes', async ({ namespace, after, max, linearizable, reader }, node) => {
      checkNamespace(namespace)
      checkBytes('after', after, 0, 32)
      const { envelopes, next } = await node.envelopes({
        namespace,
        after,
        max: max === 0 ? valuesMax : Math.min(max, valuesMax),
        linearizable,
        reader: readerOf(reader),
      })
      return create(ListEnvelopesResponseSchema, {
        envelopes: envelopes.map(({ fixed, wraps, offered }) => ({
          ...{ fixed, wraps },
          ...(offered && { offered: offered.id, offeredWraps: offered.wraps, offeredBy: offered.madeBy }),
        })),
        ...(next === undefined ? {} : { next }),
      })
    }),

    getSession: unary('GetSession', async ({ client, session, ended }, node) => {
      checkBytes('client', client, 16, 16)
      if (ended.length > 0) {
        checkBytes('ended', ended, 16, 16)
        if (node.groups === undefined) throw knowsOneLog()
      }
      const number = session === 0n ? undefined : safeNumber('session', session)
      const { highWaterMark, open, lastAnswer } = await node.session(
        client,
        number,
        ended.length === 0 ? undefined : ended,
      )
      return create(GetSessionResponseSchema, {
        highWaterMark: BigInt(highWaterMark),
        open: (open ?? []).map(({ number, lastSequence }) => ({
          number: BigInt(number),
          lastSequence: BigInt(lastSequence),
        })),
        ...(lastAnswer === undefined ? {} : { lastAnswer }),
      })
    }),

    findCommand: unary('FindCommand', async ({ client, namespace, idempotencyKey }, node) => {
      checkBytes('client', client, 16, 16)
      checkNamespace(namespace)
      checkBytes('idempotency_key', idempotencyKey, 32, 32)
      const place = await node.findCommand({ client, namespace, idempotencyKey })
      if (place === undefined) return create(FindCommandResponseSchema, { found: false })
      const { generation, leaf, command } = place
      return create(FindCommandResponseSchema, {
        found: true,
        generation: BigInt(generation),
        leaf: BigInt(leaf),
        command,
      })
    }),

    watch: (request, context) => leavesOf('Watch', request, undefined, context),

    readLeaves: ({ lastLeaf, ...request }, context) =>
      leavesOf('ReadLeaves', { ...request, singleBodies: true }, safeNumber('last_leaf', lastLeaf), context),
  }
}

const badRequest = (field: string, problem: string): CipherlogError =>
  new CipherlogError('ERR_REQUEST_INVALID', `The field ${field} ${problem}.`, { details: { field } })

const knowsOneLog = (): CipherlogError =>
  new CipherlogError('ERR_UNIMPLEMENTED', 'This replica can run no groups; update it.')

function checkBytes(field: string, value: Uint8Array, min: number, max: number): void {
  if (value.length >= min && value.length <= max) return
  throw badRequest(field, `has ${value.length} bytes; allowed are ${min === max ? min : `${min} to ${max}`}`)
}

function checkKnown(leaves: readonly number[]): void {
  if (leaves.length > knownLeavesMax) throw badRequest('known_leaves', `has at most ${knownLeavesMax} leaves`)
}

/** Counts byte strings only: nothing else in an answer is large. */
function bytesIn(part: unknown): number {
  if (part instanceof Uint8Array) return part.length
  if (typeof part !== 'object' || part === null) return 0
  let bytes = 0
  for (const inner of Object.values(part)) bytes += bytesIn(inner)
  return bytes
}

/** Checks the length only. The registry checks the grammar of the name. */
function checkNamespace(namespace: string): void {
  if (namespace.length < 1 || namespace.length > 128) throw badRequest('namespace', 'has 1 to 128 characters')
}

/** Checks sizes only: a signature can be checked only together with its request. */
function readerOf(reader: GetCellRequest['reader']): SignedReader | undefined {
  if (reader === undefined) return undefined
  const { client, time, replica, signature } = reader
  checkBytes('reader.client', client, 16, 16)
  checkBytes('reader.signature', signature, 64, 64)
  if (replica.length > 0) checkBytes('reader.replica', replica, 32, 32)
  return {
    client,
    time: safeNumber('reader.time', time),
    replica: replica.length === 0 ? undefined : replica,
    signature,
  }
}

const generationOf = (generation: bigint | undefined): number | undefined =>
  generation === undefined ? undefined : safeNumber('generation', generation)

function safeNumber(field: string, value: bigint): number {
  if (value > BigInt(Number.MAX_SAFE_INTEGER)) throw badRequest(field, 'is above 2^53-1')
  return Number(value)
}
