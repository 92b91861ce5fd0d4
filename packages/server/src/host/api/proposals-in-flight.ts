/** The unanswered proposals of one stream, with the bounds above which its host stops reading. */
import { toErrorDetail, type ProposalAnswer, type ProposeRequest, type ProposeResponse } from '@cipherlog/api'
import { type NodeApi } from '../../node-api.ts'

/** More than the number of sessions that an application keeps open. */
const countMax = 2048
/** The first proposal is accepted whatever its size. */
const bytesMax = 33_554_432

/** The field `followed` of an answer on a stream: the newest key event that the group has synced. */
export const followedOf = ({ followed }: Pick<NodeApi, 'followed'>): { followed?: bigint } =>
  followed === undefined ? {} : { followed: BigInt(followed) }

export class ProposalsInFlight {
  readonly #propose: (request: ProposeRequest) => Promise<ProposalAnswer>
  #count = 0
  #bytes = 0

  constructor(propose: (request: ProposeRequest) => Promise<ProposalAnswer>) {
    this.#propose = propose
  }

  get count(): number {
    return this.#count
  }

  get isFull(): boolean {
    return this.#count >= countMax || this.#bytes >= bytesMax
  }

  /** Never rejects: on a stream an error is an answer. A proposal is in flight until `give` has its answer. */
  async answer(request: ProposeRequest, give: (response: ProposeResponse) => void): Promise<void> {
    const bytes = request.signed.length + request.body.length
    this.#count++
    this.#bytes += bytes
    let outcome: ProposeResponse['outcome']
    try {
      const { applied, duplicate, followed } = await this.#propose(request)
      const value = { $typeName: 'cipherlog.v1.Answer' as const, applied, duplicate, ...followedOf({ followed }) }
      outcome = { case: 'answer', value }
    } catch (error) {
      outcome = { case: 'error', value: toErrorDetail(error) }
    }
    this.#count--
    this.#bytes -= bytes
    give({ $typeName: 'cipherlog.v1.ProposeResponse', tag: request.tag, outcome })
  }
}
