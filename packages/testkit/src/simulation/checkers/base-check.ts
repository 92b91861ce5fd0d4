/** Compares the digests that replicas have signed with a replay, and a rescue from bases with one from the first leaves. */
import type { RebuiltState } from '@cipherlog/audit'
import type { ReplayedBatch } from '@cipherlog/audit/store'
import { decode, equalBytes, invariant, toHex } from '@cipherlog/core'
import { baseStatement, type SignedBase } from '@cipherlog/format/base'
import { baseStream, digestOfStream, Ledger, type LedgerOptions } from '@cipherlog/machine'
import type { RescuePlan, StoredBase } from '@cipherlog/recovery/rescued-logs'

export class BaseCheck {
  /** By origin and size: each different statement with all its signatures. */
  readonly #signed: Map<string, SignedBase[]>
  /** Those that the replay has reached. */
  readonly bases: StoredBase[] = []

  constructor(statements: readonly SignedBase[]) {
    const joined = [...Map.groupBy(statements, ({ statement }) => toHex(statement)).values()].map((equal) => ({
      statement: equal[0]!.statement,
      signatures: equal.flatMap(({ signatures }) => signatures),
    }))
    this.#signed = Map.groupBy(joined, ({ statement }) => {
      const { origin, treeSize } = decode(baseStatement, statement)
      return `${origin} ${treeSize}`
    })
  }

  readonly onBatch = async (batch: ReplayedBatch): Promise<void> => {
    const name = `${batch.ledger.origin} ${batch.ledger.treeSize}`
    for (const signed of this.#signed.get(name) ?? []) {
      const { rootHash, time, digest } = decode(baseStatement, signed.statement)
      // A replica that had applied an entry before its quarantine had another tree.
      if (!equalBytes(rootHash, batch.rootHash)) continue
      const pieces: Uint8Array[] = []
      for await (const piece of baseStream(batch, time)) pieces.push(piece)
      const stream = async function* () {
        yield* pieces
      }
      invariant(
        equalBytes(await digestOfStream(stream()), digest),
        'A replica has signed another state than a replay computes.',
        { name },
      )
      this.bases.push({ ...signed, name, stream })
      this.#signed.set(
        name,
        this.#signed.get(name)!.filter((each) => each !== signed),
      )
    }
  }
}

type States = Pick<RebuiltState, 'state' | 'groups'>

/** @param time - nothing was signed after it. */
export async function checkEqualRescues(
  full: { readonly plan: RescuePlan; readonly states: States },
  fast: RescuePlan,
  options: LedgerOptions,
  time: number,
): Promise<void> {
  const describe = async ({ logs, gaps, added, rescue, covers }: RescuePlan, { state, groups }: States) => {
    const digests = []
    for (const each of [state!, ...groups.map((group) => group.state)]) {
      const ledger = (await Ledger.open(each, options))!
      digests.push(`${ledger.origin} ${toHex(await digestOfStream(baseStream({ ledger, state: each }, time)))}`)
    }
    const serving = logs
      .filter(({ serves }) => serves)
      .map(({ origin, size, held, cosigned }) => `${origin} ${size} ${held} ${cosigned}`)
    const tails = rescue?.logs.map(
      ({ origin, end, held, partsFrom }) => `${origin} ${toHex(end.rootHash)} ${held} ${partsFrom}`,
    )
    return [...serving, ...(tails ?? []), ...digests, JSON.stringify({ hasGaps: gaps.length > 0, added, covers })]
  }
  const [expected, found] = [await describe(full.plan, full.states), await describe(fast, fast.rebuilt!)]
  const [lacking, further] = [
    expected.filter((line) => !found.includes(line)),
    found.filter((line) => !expected.includes(line)),
  ]
  invariant(lacking.length + further.length === 0, 'A rescue from bases differs from one that replays everything.', {
    lacking,
    further,
  })
}
