/**
 * Keeps a read of an ended log from serving what later groups have erased in it (docs/operating/erasure.md).
 * The group that has a key now may run on other nodes, or its follower here may not have applied an acknowledged erasure.
 */
import type { WatchedLeaf } from '@cipherlog/api'
import type { CommandBundle } from '@cipherlog/format'
import type { AskedBody } from '@cipherlog/format/peer-frame'
import type { Ledger } from '@cipherlog/machine'
import { rangeContains, routingKeyOf } from '@cipherlog/registry'
import type { LogVerdict } from '../bodies/log-verdicts.ts'
import type { NodeJudge, Successor } from '../bodies/node-judge.ts'
import { unavailable } from '../unavailable.ts'

/** Each question costs a read barrier, so it covers several leaves. These wait in memory for the answer. */
const [heldLeavesMax, heldBytesMax] = [256, 1024 * 1024]

/** The commands of a leaf that a reader is about to get. */
interface Served {
  readonly leaf: number
  readonly bundle: Pick<CommandBundle, 'group' | 'generation' | 'heads'>
  readonly commands: readonly number[]
}

interface Doubt {
  readonly owner: Successor
  readonly generation: number
  readonly body: AskedBody
}

/** Reads a leaf again, without the bodies of these commands. */
type Reread = (erased: readonly number[]) => Promise<WatchedLeaf>

type Judge = Pick<NodeJudge, 'successorsOf' | 'isListed' | 'answer' | 'askForReader'>
type OwnLedger = Pick<Ledger, 'generation' | 'hasEnded' | 'range' | 'erasures'>

/**
 * Serves one read. It asks only the groups that have keys of the wanted commands, so its cost does not grow with the others.
 * Its calls throw `ERR_UNAVAILABLE` if such a group gives no answer, as during an election or while its majority is out of reach.
 */
export class LaterErasures {
  readonly #judge: Judge
  readonly #own: OwnLedger
  /** The ledgers on this node that have applied every erasure from before this read. */
  readonly #current = new Set<Ledger>()
  /** The groups whose erasures the ledgers here may lack. */
  #owners: readonly Successor[] | undefined
  readonly #noted = new Map<WatchedLeaf, { readonly doubts: readonly Doubt[]; readonly reread: Reread }>()

  /** @param own - the ledger that answers the reader. The caller leaves out what the ledgers of this node have erased. */
  constructor(judge: Judge, own: OwnLedger) {
    this.#judge = judge
    this.#own = own
  }

  /** The commands of a single leaf that later groups have erased. */
  async of(served: Served): Promise<number[]> {
    if (this.#isServing(served.bundle)) return []
    return [...(await this.#erasedAmong(this.#doubtsOf(served)))].map(({ body }) => body.command)
  }

  /** A log that still serves knows all its erasures. */
  #isServing({ generation }: Served['bundle']): boolean {
    return generation === this.#own.generation && !this.#own.hasEnded
  }

  /** Describes a leaf before {@link filter} gets it. Every body that is sent counts, also one that the reader ignores. */
  note(sent: WatchedLeaf, bundle: Served['bundle'], reread: Reread): void {
    if (sent.body.length === 0 || this.#isServing(bundle)) return
    const unsent = new Set([...(sent.withheld ?? []), ...(sent.omitted ?? [])])
    const commands = [...bundle.heads.keys()].filter((command) => !unsent.has(command))
    const doubts = this.#doubtsOf({ leaf: sent.leaf, bundle, commands })
    if (doubts.length > 0) this.#noted.set(sent, { doubts, reread })
  }

  /** Passes the leaves on in their order, without the erased bodies. It holds only leaves of ended logs, so none waits for a new one. */
  async *filter(leaves: AsyncIterable<WatchedLeaf>): AsyncGenerator<WatchedLeaf> {
    const held: WatchedLeaf[] = []
    // The count begins at one, so that a short page reads little ahead.
    let [countMax, bytes] = [1, 0]
    try {
      for await (const leaf of leaves) {
        if (this.#noted.size === 0) {
          yield leaf
          continue
        }
        bytes += leaf.signed.length + leaf.body.length
        if (held.push(leaf) < countMax && bytes < heldBytesMax) continue
        countMax = Math.min(heldLeavesMax, 4 * countMax)
        bytes = 0
        yield* await this.#released(held)
      }
    } catch (error) {
      // The end of a group is such an error. It follows the last leaf.
      yield* await this.#released(held)
      throw error
    }
    yield* await this.#released(held)
  }

  /** Empties the list. */
  async #released(held: WatchedLeaf[]): Promise<WatchedLeaf[]> {
    const [leaves, noted] = [held.splice(0), new Map(this.#noted)]
    this.#noted.clear()
    const erased = await this.#erasedAmong([...noted.values()].flatMap(({ doubts }) => doubts))
    for (const [sent, { doubts, reread }] of noted) {
      const commands = doubts.filter((doubt) => erased.has(doubt)).map(({ body }) => body.command)
      if (commands.length > 0) leaves[leaves.indexOf(sent)] = await reread(commands)
    }
    return leaves
  }

  #doubtsOf({ leaf, bundle: { group, generation, heads }, commands }: Served): Doubt[] {
    const { range, erasures } = this.#own
    return commands.flatMap((command) => {
      const head = heads[command]!
      const key = routingKeyOf(head.namespace, head.key)
      if ((range !== undefined && rangeContains(range, key)) || !erasures.canErase(head)) return []
      if (!this.#judge.isListed(group))
        throw unavailable('This node does not know yet which groups have older values; try again.')
      this.#owners ??= this.#judge
        .successorsOf(generation)
        .filter(({ local }) => local === undefined || !this.#current.has(local.ledger))
      // While a group begins, the directory may still name its predecessor for the same key.
      const owners = this.#owners.filter((owner) => rangeContains(owner.range, key))
      return owners.map((owner) => ({ owner, generation, body: { leaf, command, head } }))
    })
  }

  async #erasedAmong(doubts: readonly Doubt[]): Promise<Set<Doubt>> {
    const byOwner = Map.groupBy(doubts, ({ owner }) => owner)
    const erased = await Promise.all(
      Array.from(byOwner, async ([owner, asked]) => {
        const bodies = asked.map(({ body }) => body)
        const verdicts = await this.#ask(owner, asked[0]!.generation, bodies)
        return asked.filter((_, at) => verdicts[at]!.verdict === 'erased')
      }),
    )
    // Groups may split or move during a long read.
    this.#owners = undefined
    return new Set(erased.flat())
  }

  async #ask(owner: Successor, generation: number, bodies: readonly AskedBody[]): Promise<readonly LogVerdict[]> {
    const { local } = owner
    const here = local && (await this.#judge.answer(local, generation, bodies))
    if (local !== undefined && here!.every(isKnown)) {
      this.#current.add(local.ledger)
      return here!
    }
    const elsewhere = await this.#judge.askForReader(owner, bodies)
    if (elsewhere.every(isKnown)) return elsewhere
    throw unavailable(
      'The group that can have erased older values does not answer. Try again, and check with `cipherlog cluster groups` that it has a majority.',
    )
  }
}

const isKnown = ({ verdict }: LogVerdict): boolean => verdict !== 'unknown'
