/** The state that a replica has computed from a group's log. A snapshot replaces all of it. */
import type { Ledger } from '@cipherlog/machine'
import type { StateStore, TrailStore } from '@cipherlog/storage'

export interface AppliedState {
  readonly ledger: Ledger
  /** The ledger's state on disk. */
  readonly state: StateStore
  readonly trail: TrailStore
}
