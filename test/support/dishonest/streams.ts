/** A transport on which replicas alter their streams of leaves. */
import { isDeepStrictEqual } from 'node:util'
import type { LeafRange, WatchedLeaf } from '@cipherlog/api'
import type { Dial } from '@cipherlog/client'
import { decode, emptyBytes, encode, PolicyError } from '@cipherlog/core'
import { leafRecord, verdicts } from '@cipherlog/format'
import { interceptedDial } from '../intercept.ts'

/** The replacement for a leaf with a body. `earlier` is the first such leaf of the stream. */
type Lie = (leaf: WatchedLeaf, earlier: WatchedLeaf) => WatchedLeaf[]

export const streamLies = {
  'omits a leaf': () => [],
  'repeats a leaf': (leaf) => [leaf, leaf],
  'moves a leaf': ({ leaf }, earlier) => [{ ...earlier, leaf }],
  'rejects a command'(leaf) {
    const record = decode(leafRecord, leaf.record)
    return [
      { ...leaf, record: encode(leafRecord, { ...record, verdicts: record.verdicts!.map(() => verdicts.limit) }) },
    ]
  },
  'claims a restore'() {
    throw new PolicyError('ERR_POLICY_GENERATION', 'A lie.')
  },
  'hides a bundle': (leaf) => [{ ...leaf, signed: emptyBytes }],
  'sends no body': (leaf) => [{ ...leaf, body: emptyBytes }],
  'calls a body erased': (leaf) => [
    { ...leaf, body: emptyBytes, withheld: [...decode(leafRecord, leaf.record).verdicts!.keys()] },
  ],
} satisfies Record<string, Lie>
export type StreamLie = keyof typeof streamLies

/** The codes with which a stream may fail if no honest replica is left. */
export const failureOf = (lie: StreamLie): RegExp =>
  lie === 'claims a restore' ? /^ERR_(?:VERIFY_|POLICY_GENERATION$)/ : /^ERR_VERIFY_/

/** @param liars - `one` is the first replica that is asked. */
export function lyingStreams(lie: StreamLie, liars: 'one' | 'all', onLie?: () => void): Dial {
  let faulty: string | undefined
  async function* altered(leaves: AsyncIterable<WatchedLeaf>): AsyncGenerator<WatchedLeaf> {
    let earlier: WatchedLeaf | undefined
    for await (const leaf of leaves) {
      if (leaf.body.length === 0) yield leaf
      else {
        onLie?.()
        yield* (streamLies[lie] as Lie)(leaf, (earlier ??= leaf))
      }
    }
  }
  return interceptedDial(({ address, method, args }, send) => {
    const { selection, fromLeaf, bodies } = Object(args[0]) as Partial<LeafRange>
    // The search for the first record of a partition goes to all replicas, so it does not show which one will send the bodies.
    if (selection !== undefined && fromLeaf === 0 && isDeepStrictEqual(bodies, { commands: [] })) return send()
    const lies =
      (method === 'watch' || method === 'readLeaves') && (liars === 'all' || address === (faulty ??= address))
    return lies ? altered(send() as AsyncIterable<WatchedLeaf>) : send()
  })
}
