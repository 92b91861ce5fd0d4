/** The records of a write on its way through the stages of {@link file://./writer.ts}. */
import type { CommandArguments } from '@cipherlog/format'
import type { DeclaredFlags } from '@cipherlog/registry'
import type { ContentKey } from '../keys/envelopes.ts'
import type { Deadline } from '../model/deadline.ts'
import type { MachineName } from '../trust/namespaces.ts'
import type { Done } from './done.ts'
import type { KeyedArguments } from './idempotency-key.ts'
import type { Command } from './seal-bundle.ts'
import type { SealContext } from './seal-context.ts'
import type { SealedCommand } from './session.ts'

export interface WriteTarget {
  readonly namespace: string
  readonly machine: MachineName
  readonly op: string
  /**
   * The stored key, if the command has one. Its position is remembered, so that no older state of the key is accepted
   * later. The stored key of an append is its partition id, and has no state.
   */
  readonly key?: Uint8Array | undefined
  /** The name that the stored key blinds. */
  readonly hides?: { readonly name: string; readonly partition?: string | undefined } | undefined
  /** The blinded subject of a sealed content. */
  readonly subject?: Uint8Array | undefined
  /** Instead of `subject`: looks up the subject of the value that a deletion removes. */
  readonly findSubject?: ((deadline: Deadline | undefined) => Promise<Uint8Array | undefined>) | undefined
}

/** The value that a condition names. The contents of the call may have been made from it. */
export interface Basis {
  readonly position: string
  /** Whether the name no longer has the value. It never returns then. */
  isGone(deadline: Deadline | undefined): Promise<boolean>
}

/** One command as its caller describes it. The released `AtomicWrite` is such a record, and gives the fields their names. */
export interface Write {
  readonly place: WriteTarget
  /** The name as the caller gave it, for the error of an atomic call. */
  readonly name?: string
  /**
   * The plaintext. Without it, the command is only a head. With `seal`, it only distinguishes a repetition from a
   * different command under the same idempotency key.
   */
  readonly content?: Uint8Array | undefined
  readonly args?: CommandArguments | undefined
  /** True for each option that neither the caller nor a schema has stated. */
  readonly unstated?: DeclaredFlags | undefined
  /** Instead of `args`, for a state machine with arguments of its own. */
  readonly encodedArgs?: Uint8Array | undefined
  /** Rebuilds the write under the current name key, with a condition that the log can check. */
  readonly now?: () => Write | Promise<Write>
  readonly basis?: Basis | undefined
  /** Whether `now` must read from a log before the write can be sent for the first time. */
  readonly needsRead?: boolean
  /** Reads from a log, and throws if the write must not be sent. Such a write also has `needsRead`. */
  readonly check?: ((deadline: Deadline | undefined) => Promise<void>) | undefined
  /** Builds a command whose bodies are not a sealed content, such as an amount or a ballot with its proof. */
  readonly seal?: (context: SealContext, args: Uint8Array | undefined) => SealedCommand | Promise<SealedCommand>
}

/** A write for which nothing remains to be looked up. */
export interface ResolvedWrite {
  readonly write: Write
  readonly context: SealContext
  /** The encoded arguments of the head. */
  readonly args: Uint8Array | undefined
  /** On the first write of a call with an idempotency key. `turn` is that of its claim, if it has one. */
  readonly keyed?: (KeyedArguments & { readonly turn?: number }) | undefined
  /** The only content key that an erasure of the basis is sure to reach. */
  readonly pinnedKey?: ContentKey | undefined
  /** Whether the log will reject the call, so that nobody needs the key of this content. */
  readonly isVoid?: boolean | undefined
}

export interface SealedWrite extends ResolvedWrite {
  readonly command: Command
  /** Undefined if the command needs no envelope. */
  readonly contentKey: ContentKey | undefined
}

export interface WriteCallOptions {
  /** A command that is unsent at the deadline is never sent. */
  readonly deadline?: Deadline | undefined
  readonly idempotencyKey?: string | undefined
  /** The caller writes again after the verdicts `changed` and `rotationDue`, so they must be proven. */
  readonly isRetried?: boolean | undefined
}

/** The writes of one call, until the caller has the result. */
export interface Call extends WriteCallOptions {
  /** Counts the calls of the handle. */
  readonly number: number
  readonly writes: readonly Write[]
  readonly isAtomic: boolean
  /** A list if the call is atomic. Applications load this declaration, and those for ES2022 lack `PromiseWithResolvers`. */
  readonly result: {
    readonly promise: Promise<Done | Done[]>
    readonly resolve: (done: Done | Done[]) => void
    readonly reject: (error: unknown) => void
  }
  /** Whether the call was resolved for a namespace with indexes, which leaves its idempotency key open. */
  isIndexed: boolean
  /** The attempts that a log has rejected, oldest first. */
  rejections: readonly { readonly verdict: number; readonly turn: number | undefined }[] | undefined
}
