/** The form of a case for the vectors of receipts and disclosures, and the pieces that many cases share. */
import type { Seen, TrustPolicy } from '@cipherlog/format'
import * as paper from '../../../packages/registry/src/example-cluster.fixture.ts'
import { eventOf, linkOf, originOf, otherTree, type Recipe, rescueOf, setOperators, startOf } from './paper-proofs.ts'
import type { ProofVector } from './vectors.ts'

export interface Case extends Recipe, Pick<ProofVector, 'options' | 'demands'> {
  /** Changes the encoded trust policy. */
  readonly policy?: (bytes: Uint8Array) => Uint8Array
  readonly trust?: Partial<TrustPolicy>
  readonly shows?: Omit<NonNullable<ProofVector['result']>, 'position'>
}

/** By `valid`, or by the step and the code of the refusal. */
export type Cases = Record<string, Record<string, Case>>

export const other = paper.opaque('other', 32)
export const flipLast = (bytes: Uint8Array) => bytes.with(-1, bytes.at(-1)! ^ 1)
export const witnessed = { witnesses: [paper.witnessVkey('w1')], witnessesRequired: 1 }
export const newSet = paper.cosignerSetEvent(['r4'])
export const bothSets = { replicas: ['r1', 'r2', 'r4'], logs: ['r1', 'r4'] }
export const toNewSet = linkOf(eventOf(newSet), bothSets)
export const afterChange = (link = toNewSet): Case => ({ links: () => [link], note: { replicas: ['r4'] } })
export const restored = { replicas: ['r4'], origin: originOf(1) }
export const afterRestore = (link = startOf()): Case => ({ links: () => [link], note: restored })
export const rescued: Case = { links: (tree) => [rescueOf(tree)], note: 'rescue' }
export const rescuedGroup: Case = {
  links: (tree) => [rescueOf(otherTree(4), tree)],
  note: 'rescue',
  root: { note: restored },
}
export const [entry, recorded] = [() => ({}), (tree: Seen) => ({ recorded: tree })]
export const toNina = eventOf(setOperators)
export const withKey = (tlsKey: Uint8Array) =>
  afterChange(
    linkOf(eventOf({ ...newSet, set: { quorum: 1, members: [{ ...newSet.set.members[0]!, tlsKey }] } }), bothSets),
  )
