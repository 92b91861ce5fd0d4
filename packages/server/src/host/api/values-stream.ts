/**
 * `GetValuesStream`: answers each request of a stream as `GetValues` does, with the same checks, errors and spans.
 *
 * Invariant: a request counts against the budget of reads until it is answered, and its answer counts against the
 * budget of answers until the connection has taken it.
 */
import {
  toErrorDetail,
  valuesInFlightMax,
  type GetValuesResponse,
  type GetValuesStreamRequest,
  type GetValuesStreamResponse,
} from '@cipherlog/api'
import { traced } from '@cipherlog/api/tracing'
import { type Logger } from '@cipherlog/core'
import { type NodeApi } from '../../node-api.ts'
import { admitAnswer, type UnreadAnswer } from './answer-budget.ts'
import { refusal } from './api-errors.ts'
import { getValues, pageBytesOf } from './read-calls.ts'
import { type RequestBudget } from './request-budget.ts'
import { type TaggedCall } from './tagged-stream.ts'

/** Holds the most keys and known leaves that a request may have. */
export const valuesRequestBytesMax = 262_144
/** The fixed charge for a read, in addition to its message. It limits reads on streams to the node's limit of calls. */
const readBytes = 32_768
/** The memory of a decoded key besides its bytes, that of a decoded number, and the most for a character. */
const [keyBytes, numberBytes, characterBytes] = [100, 8, 2]

export interface ValuesCallOptions {
  /** The node for the group that a request names; undefined: it names none. @throws if the group is not here. */
  readonly nodeFor: (group: string | undefined) => NodeApi
  /** The budget of reads, which proposals do not use. */
  readonly budget: RequestBudget
  readonly unread: UnreadAnswer | undefined
  /** Larger answers are refused before they are encoded. */
  readonly answerBytesMax: number
  readonly logger: Logger
}

export function valuesCall(options: ValuesCallOptions): TaggedCall<GetValuesStreamRequest, GetValuesStreamResponse> {
  const { nodeFor, budget, unread, answerBytesMax, logger } = options
  const $typeName = 'cipherlog.v1.GetValuesStreamResponse'
  return {
    inFlightMax: valuesInFlightMax,
    bytesOf,
    async answer(request) {
      const { tag, query, group, traceparent } = request
      if (query === undefined) return { $typeName, tag, outcome: { case: undefined } }
      let taken = 0
      try {
        const bytes = bytesOf(request)
        budget.take(bytes)
        taken = bytes
        const node = nodeFor(group === '' ? undefined : group)
        const value = await traced({ name: 'cipherlog.GetValues', traceparent }, () =>
          getValues(query, node, pageBytesOf(answerBytesMax)),
        )
        admitAnswer(bytesIn(value), answerBytesMax, unread)
        const response: GetValuesStreamResponse = { $typeName, tag, outcome: { case: 'answer', value } }
        const { followed } = node
        if (followed !== undefined) response.followed = BigInt(followed)
        return response
      } catch (error) {
        // The error becomes an answer, so it is logged here.
        refusal(logger, 'GetValues', error)
        return { $typeName, tag, outcome: { case: 'error', value: toErrorDetail(error) } }
      } finally {
        budget.give(taken)
      }
    },
    sent({ outcome }) {
      if (outcome.case === 'answer') unread?.release(bytesIn(outcome.value))
    },
  }
}

function bytesOf({ query, group, traceparent }: GetValuesStreamRequest): number {
  if (query === undefined) return 0
  const { namespace, keys, reader, knownLeaves } = query
  let bytes = readBytes + keys.length * keyBytes + knownLeaves.length * numberBytes
  bytes += (namespace.length + group.length + traceparent.length) * characterBytes
  // A view keeps its whole buffer in memory: the message with any fields that the decoder skipped.
  let counted: ArrayBufferLike | undefined
  for (const { buffer } of reader === undefined ? keys : [...keys, reader.client, reader.signature, reader.replica]) {
    if (buffer !== counted) bytes += buffer.byteLength
    counted = buffer
  }
  return bytes
}

function bytesIn({ found }: GetValuesResponse): number {
  let bytes = 0
  for (const { record, signed, proof } of found?.leaves ?? []) bytes += record.length + signed.length + proof.length
  for (const { ciphertext } of found?.commands ?? []) bytes += ciphertext.length
  return bytes
}
