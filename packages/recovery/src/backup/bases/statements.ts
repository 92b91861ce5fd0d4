/** Collects the digests that replicas have signed at their snapshots, and finds those that a quorum has confirmed. */
import { signersOfBase } from '../../rescued-logs/index.ts'
import { decode, toHex } from '@cipherlog/core'
import { splitOrigin, type CosignerSet } from '@cipherlog/format'
import { baseStatement, baseStatements, type SignedBase } from '@cipherlog/format/base'
import type { Nodes } from '../../follow/nodes.ts'
import { unlessInvalid } from '../../rescued-logs/trail-copy.ts'

/** A shorter log is replayed within seconds, so nobody asks it for a snapshot. */
const worthwhileLeaves = 10_000

export interface Confirmed extends SignedBase {
  readonly treeSize: number
}

const pathOf = (origin: string): string => `/bases/${splitOrigin(origin).group}`

/** The statements of one log. */
export class Statements {
  readonly #origin: string
  readonly #nodes: Nodes
  /** The newest first. */
  readonly #claims: readonly Confirmed[]

  /** The number of nodes that can sign a digest. */
  readonly #answers: number

  private constructor(origin: string, nodes: Nodes, claims: readonly Confirmed[], answers: number) {
    this.#answers = answers
    this.#origin = origin
    this.#nodes = nodes
    this.#claims = claims
  }

  /** A data directory from before 0.4.0 has none. */
  static async fetch(origin: string, nodes: Nodes): Promise<Statements> {
    const answers = await Promise.all(nodes.all.map((node) => nodes.request(node, pathOf(origin))))
    const all = answers.flatMap(
      (answer) => (answer?.status === 200 && unlessInvalid(() => decode(baseStatements, answer.bytes))) || [],
    )
    const claims = [...Map.groupBy(all, ({ statement }) => toHex(statement)).values()].flatMap((equal) => {
      const { statement } = equal[0]!
      const claimed = unlessInvalid(() => decode(baseStatement, statement))
      const signatures = equal.map(({ signatures: [own] }) => own!)
      return claimed?.origin === origin ? { ...claimed, statement, signatures } : []
    })
    return new Statements(
      origin,
      nodes,
      claims.sort((a, b) => b.treeSize - a.treeSize || b.time - a.time),
      answers.filter((answer) => answer?.status === 200).length,
    )
  }

  /** The newest one of at most `sizeMax` leaves that a quorum has signed, with only the valid signatures. */
  confirmedBy(set: CosignerSet, sizeMax = Infinity): Confirmed | undefined {
    for (const { statement, signatures: claimed, treeSize } of this.#claims) {
      if (treeSize > sizeMax || claimed.length < set.quorum) continue
      const valid = claimed.filter((each) => signersOfBase({ statement, signatures: [each] }, set).length > 0)
      const signatures = [...new Map(valid.map((each) => [toHex(each.peerId), each])).values()]
      if (signatures.length >= set.quorum) return { statement, signatures, treeSize }
    }
    return undefined
  }

  /**
   * Asks for a snapshot if the present members have confirmed none, as after an upgrade or a change of members.
   * @returns whether a node has agreed.
   */
  async requestUnlessConfirmed(set: CosignerSet, size: number): Promise<boolean> {
    if (this.#answers < set.quorum) return false
    if ((this.#claims.length === 0 && size < worthwhileLeaves) || this.confirmedBy(set) !== undefined) return false
    for (const node of this.#nodes.all)
      if ((await this.#nodes.request(node, pathOf(this.#origin), { method: 'POST' }))?.status === 204) return true
    return false
  }
}
