/**
 * Checks that the policy chain agrees with the log about the cosigners: each link is at its leaf, no link is missing, and
 * each transition size ends the first batch after its event. The chain alone cannot show that (docs/reference/protocol.md
 * "Cosigner sets").
 */
import { CipherlogError, equalBytes } from '@cipherlog/core'
import { leafKinds } from '@cipherlog/format'
import { decodeKeyEvent } from '@cipherlog/registry'
import type { TrustedTree } from './checkpoints.ts'
import type { Remarks } from './report.ts'

export class PolicyChainCheck {
  readonly #remarks: Remarks
  /** Leaf 0: the genesis, or the group start of a later generation. */
  readonly #first: Uint8Array
  /** By leaf: the signed event, and the size at which its batch must end. */
  readonly #links: Map<number, { readonly event: Uint8Array; readonly transitionSize: number }>
  readonly #waiting = new Map<number, number>()

  constructor({ signedGenesis, links, policy }: TrustedTree, remarks: Remarks) {
    this.#remarks = remarks
    this.#first = policy.groupStarts.at(-1)?.signed ?? signedGenesis
    this.#links = new Map(
      links.flatMap(({ leafIndex, event }, i) => {
        const { generation, transitionSize } = policy.cosignerSets[i + 1]!
        // Links of older generations are in other trails. A group start is leaf 0.
        if (generation !== policy.generation || transitionSize === undefined) return []
        return [[leafIndex, { event, transitionSize }] as const]
      }),
    )
  }

  /**
   * Checks the next leaf. Leaves come in order and without gaps. @param isQuarantined - its leaf record says that it had no
   * effect.
   */
  see(leaf: number, kind: number, signed: Uint8Array, isQuarantined: boolean): void {
    const link = this.#links.get(leaf)
    if (leaf === 0 && !equalBytes(signed, this.#first)) {
      this.#problem(leaf, 'This leaf does not match the genesis or group start in the policy chain.')
    }
    if (link !== undefined && (kind !== leafKinds.keyEvent || !equalBytes(signed, link.event))) {
      this.#problem(leaf, 'The policy chain has a different event for this leaf.')
    } else if (link !== undefined) {
      this.#waiting.set(leaf, link.transitionSize)
    } else if (kind === leafKinds.keyEvent && !isQuarantined && setsCosigners(signed)) {
      this.#problem(leaf, 'The policy chain leaves out this change of cosigners.')
    }
    if (kind !== leafKinds.batchRecord) return
    for (const [event, size] of this.#waiting) {
      if (size !== leaf + 1) {
        this.#problem(event, `Its batch ends at size ${leaf + 1}, but the transition checkpoint has size ${size}.`)
      }
    }
    this.#waiting.clear()
  }

  /** Call this after the last leaf. */
  finish(size: number): void {
    for (const leaf of this.#links.keys()) {
      if (leaf < size) continue
      const message = `The policy chain names leaf ${leaf}, but the checkpoint covers only ${size} leaves so far.`
      this.#remarks.finding('beyond the checkpoint', 'policy-chain', message)
    }
  }

  #problem(leaf: number, message: string): void {
    this.#remarks.problem('ERR_AUDIT_POLICY_CHAIN', `leaf ${leaf}`, message)
  }
}

function setsCosigners(signed: Uint8Array): boolean {
  try {
    return decodeKeyEvent(signed).event.operation.type === 'cosignerSet'
  } catch (error) {
    // The leaf holds no key event; the check of the leaf reports that.
    if (error instanceof CipherlogError) return false
    throw error
  }
}
