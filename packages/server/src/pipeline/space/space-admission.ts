/**
 * Decides what a leader admits while its disk is short of space: the entries of operators and of the log itself, and the
 * removals of clients with all that these need. Followers store what the leader sends them.
 *
 * A leader cannot tell whether a session or a small write really serves a removal, and a deletion may free nothing. So each
 * client has an allowance, which is a share of the space that is left.
 *
 * Invariant: during one shortage a client gets less than a third of the free space from one leader, whatever it sends.
 */
import { fromHex, RefusedError } from '@cipherlog/core'
import { entryKinds, type CommandBundle } from '@cipherlog/format'
import { envelopeOperation, eraseOperation, type Ledger, type Proposal } from '@cipherlog/machine'
import { checkOperation, claimOperation } from '@cipherlog/registry'
import { admit, type Reserve } from '../propose/admission.ts'
import { inMegabytes, type DiskReserve } from './disk-reserve.ts'

/**
 * The allowances of a client, as shares of the free space. They are separate, because a client that repeats refused writes
 * opens a session for each attempt.
 */
const shares = { removal: 1 / 4, session: 1 / 32, preparation: 1 / 32 } as const
type Purpose = keyof typeof shares

/** No client gets this share of the reserve, so that operators can always revoke one. */
const operatorsShare = 1 / 64
/** The leaf record of an entry, its hashes and a batch record take at most this much. */
const leafBytes = 1024
/** The largest value that may accompany a removal. The deletion of a file writes a record that names its parts. */
const companionBytesMax = 1024

const removing: ReadonlySet<string> = new Set(['delete', eraseOperation])
const withoutValue: ReadonlySet<string> = new Set([envelopeOperation, checkOperation, claimOperation])

/** All logs of a node share one instance. */
export class SpaceAdmission {
  readonly #reserve: DiskReserve
  /** The bytes that were admitted during this shortage, by client and purpose. */
  readonly #spent = new Map<string, number>()
  #shortage = 0

  constructor(reserve: DiskReserve) {
    this.#reserve = reserve
  }

  /**
   * Adds the check of space to the other checks of a leader. It comes last, so that only authenticated clients are charged,
   * and so that the repetition of an applied bundle gets its answer. It throws the RefusedError `ERR_DISK_FULL`.
   */
  after(others: typeof admit = admit): typeof admit {
    return async (ledger, verifier, proposal, reserve, context) => {
      let owner = 'operators'
      const noteOwner: Reserve = (work) => {
        owner = work.owner
        reserve(work)
      }
      const admitted = await others(ledger, verifier, proposal, noteOwner, context)
      if (admitted.outcome === 'duplicate' || owner === 'operators') return admitted
      const bundle = admitted.admitted?.opened?.bundle
      if (this.#reserve.isShort) this.#charge(ledger, owner, proposal, bundle)
      this.#reserve.claim(storedBytes(proposal, bundle))
      return admitted
    }
  }

  #charge({ registry }: Ledger, client: string, proposal: Proposal, bundle: CommandBundle | undefined): void {
    const { freeBytes, reservedBytes, shortages } = this.#reserve
    const refuse = (what: string): RefusedError =>
      new RefusedError('ERR_DISK_FULL', `The disk of the leader has ${inMegabytes(freeBytes)} left, ${what}.`, {
        details: { freeBytes },
      })
    const purpose = bundle ? purposeOf(bundle) : proposal.kind === entryKinds.sessionOpening ? 'session' : 'preparation'
    if (purpose === undefined || registry.client(fromHex(client))?.revoked !== undefined) {
      throw refuse(
        'so it accepts only deletions, erasures and key events; erase data, delete it in a namespace with a retention, shorten a retention with `cipherlog namespaces keep`, or enlarge the disk',
      )
    }
    if (shortages !== this.#shortage) this.#spent.clear()
    this.#shortage = shortages
    const account = `${client} ${purpose}`
    const spent = (this.#spent.get(account) ?? 0) + storedBytes(proposal, bundle)
    if (spent > (freeBytes - reservedBytes * operatorsShare) * shares[purpose]) {
      throw refuse(
        'and this client has used its share of that; wait until removed data has freed its space, remove data as another client, or enlarge the disk',
      )
    }
    this.#spent.set(account, spent)
  }
}

/** An entry is stored in the log and in the trail. The part of a transaction is stored again when it commits. */
function storedBytes({ signed, body }: Proposal, bundle: CommandBundle | undefined): number {
  return (bundle?.transaction === undefined ? 2 : 4) * (signed.length + body.length) + leafBytes
}

/** Undefined for a bundle that stores data. */
function purposeOf({ heads, transaction }: CommandBundle): Purpose | undefined {
  const removals = heads.filter(({ op }) => removing.has(op)).length
  const writes = heads.filter(({ op }) => !removing.has(op) && !withoutValue.has(op))
  // The removal of a transaction may be in its part for another group.
  const companionsMax = Math.max(removals, transaction === undefined ? 0 : 1)
  if (writes.length > companionsMax) return undefined
  if (writes.some(({ ciphertext }) => (ciphertext?.bytes ?? 0) > companionBytesMax)) return undefined
  return removals > 0 ? 'removal' : 'preparation'
}
