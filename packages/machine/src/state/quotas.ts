/**
 * Quotas of grants: proofs and bytes per minute of log time. A client's use is counted once for all its grants, and
 * compared with the quota of the grant that a command needs. Separate counts would need ids for grants, or would depend
 * on their order.
 *
 * Attempts count too: commands that a gate, a proof, an envelope or a failed atomic bundle rejects later. Their work
 * has been done, and a count that a failure undoes would be no limit.
 */
import { encode } from '@cipherlog/core'
import { storedQuota, type CommandHead, type Grant } from '@cipherlog/format'
import { readStored, type State } from './state.ts'
import { stateKeys } from './state-keys.ts'

const minuteMs = 60_000

/** The use of one client within one bundle. */
export class QuotaUse {
  readonly #client: Uint8Array
  readonly #minute: number
  #proofs = 0
  #bytes = 0

  constructor(state: Pick<State, 'get'>, client: Uint8Array, logTime: number) {
    this.#client = client
    this.#minute = Math.floor(logTime / minuteMs)
    const stored = readStored(state, stateKeys.quota(client), storedQuota)
    if (stored?.minute === this.#minute) {
      this.#proofs = stored.proofs
      this.#bytes = stored.bytes
    }
  }

  /**
   * Counts a command against its grant. Returns false and counts nothing if it would exceed the quota.
   * @param extraBytes - counted beside the command's bodies.
   */
  take(grant: Grant, head: CommandHead, extraBytes = 0): boolean {
    const proofs = this.#proofs + (head.proof === undefined ? 0 : 1)
    const bodyBytes = (head.ciphertext?.bytes ?? 0) + (head.proof?.bytes ?? 0) + (head.wraps?.bytes ?? 0)
    const bytes = this.#bytes + bodyBytes + extraBytes
    if (grant.proofsPerMinute !== undefined && head.proof !== undefined && proofs > grant.proofsPerMinute) return false
    if (grant.bytesPerMinute !== undefined && bytes > grant.bytesPerMinute) return false
    this.#proofs = proofs
    this.#bytes = bytes
    return true
  }

  save(state: Pick<State, 'put'>): void {
    state.put(
      stateKeys.quota(this.#client),
      encode(storedQuota, { client: this.#client, minute: this.#minute, proofs: this.#proofs, bytes: this.#bytes }),
    )
  }
}
