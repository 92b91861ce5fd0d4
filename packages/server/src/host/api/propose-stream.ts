/** `ProposeStream`: answers each proposal of a stream with the replica's signed answer, or with the refusal. */
import { toErrorDetail, type ProposalAnswer, type ProposeRequest, type ProposeResponse } from '@cipherlog/api'
import type { NodeApi } from '../../node-api.ts'
import { answerEach, type StreamSignals, type TaggedCall } from './tagged-stream.ts'

/** More than the number of sessions that an application keeps open. */
const inFlightMax = 2048

type ProposeOne = (request: ProposeRequest) => Promise<ProposalAnswer>

/** The field `followed` of an answer on a stream: the newest key event that the group has synced. */
export const followedOf = ({ followed }: Pick<NodeApi, 'followed'>): { followed?: bigint } =>
  followed === undefined ? {} : { followed: BigInt(followed) }

export function proposalsCall(propose: ProposeOne): TaggedCall<ProposeRequest, ProposeResponse> {
  return {
    inFlightMax,
    bytesOf: ({ signed, body }) => signed.length + body.length,
    async answer(request) {
      let outcome: ProposeResponse['outcome']
      try {
        const { applied, duplicate, followed } = await propose(request)
        const value = { $typeName: 'cipherlog.v1.Answer' as const, applied, duplicate, ...followedOf({ followed }) }
        outcome = { case: 'answer', value }
      } catch (error) {
        outcome = { case: 'error', value: toErrorDetail(error) }
      }
      return { $typeName: 'cipherlog.v1.ProposeResponse', tag: request.tag, outcome }
    },
  }
}

/** Serves proposals for the Connect library. @throws as {@link answerEach} */
export function proposeStream(
  requests: AsyncIterable<ProposeRequest>,
  { propose, gone, draining }: StreamSignals & { readonly propose: ProposeOne },
): AsyncGenerator<ProposeResponse> {
  return answerEach(requests, proposalsCall(propose), { gone, draining })
}
