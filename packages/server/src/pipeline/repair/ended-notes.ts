/**
 * Tells the intact checkpoint and policy chain of an ended log from damaged or forged ones. Nobody signs them again, so they are
 * verified as an auditor would, with the keys that the root log names.
 */
import { BoundedCache, CipherlogError, toHex, utf8ToString } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import type { GroupEntry } from '@cipherlog/format'
import { openPolicyChain, policyOfCluster, verifyCheckpointOrEnd, type PolicyView } from '@cipherlog/registry'
import type { NoteCheck } from '@cipherlog/storage'
import type { GroupMember } from '../group-member.ts'

/** Most groups have ended under the same few chains. */
const openedChainsMax = 8

export class EndedNotes {
  readonly #root: () => GroupMember
  readonly #opened = new BoundedCache<string, PolicyView>(openedChainsMax)

  constructor(root: () => GroupMember) {
    this.#root = root
  }

  /** For the root log of a generation that a restore has ended. */
  ofGeneration(generation: number): NoteCheck {
    return (path, bytes) =>
      holds(() => {
        if (path === 'policy-chain') return this.#open(bytes).generation === generation
        const policy = this.#policy()
        return policy.verifyEnd(utf8ToString(bytes)).origin === policy.originOf(generation)
      })
  }

  /** A group's trail has the chain of the root log as it was when the group ended. */
  ofGroup(entry: GroupEntry): NoteCheck {
    return (path, bytes) =>
      holds(() =>
        path === 'policy-chain' ? this.#open(bytes) : verifyCheckpointOrEnd(this.#policy(), entry, utf8ToString(bytes)),
      )
  }

  #policy(): PolicyView {
    return this.#open(this.#root().replica.policyChain())
  }

  #open(chain: Uint8Array): PolicyView {
    const digest = toHex(sha256(chain))
    const { cluster } = this.#root().ledger.registry
    const trust = policyOfCluster(cluster)
    const policy = this.#opened.get(digest) ?? openPolicyChain(chain, trust)
    this.#opened.set(digest, policy)
    return policy
  }
}

/** @param check - refuses by returning false, or by throwing. */
function holds(check: () => object | boolean): boolean {
  try {
    return check() !== false
  } catch (error) {
    if (error instanceof CipherlogError) return false
    throw error
  }
}
