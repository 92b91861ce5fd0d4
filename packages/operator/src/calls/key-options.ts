/** The options of the operator's calls that make and activate key versions. The calls describe them. */
import type { CallOptions, Keyring } from '@cipherlog/client'
import type { KeysetMember, Suite } from '@cipherlog/format'

/** Options of `createKeyset`. */
export interface NewKeysetOptions extends CallOptions {
  readonly suite: Suite
  readonly readers: readonly Keyring[]
  readonly members?: readonly KeysetMember[]
  readonly readyMin?: number
  readonly label?: string
  readonly recoverable?: boolean | undefined
}

/** Options of `rotateKey`. */
export interface KeyRotationOptions extends CallOptions {
  /** The keyset's id. That of a namespace is `(await log.view.refresh()).registry.namespace(name)?.keyset`. */
  readonly keyset: Uint8Array
  readonly readers: readonly Keyring[]
  readonly members?: readonly KeysetMember[] | ((staying: readonly KeysetMember[]) => readonly KeysetMember[])
  readonly graceMs?: number | undefined
  /**
   * With false, the secret stays off the log, so that the version can be destroyed, and the keyring has its only copy. For a sole
   * reader this choice lasts until a rotation passes true. Several `readers` of hpke-xwing must repeat it in each rotation.
   */
  readonly recoverable?: boolean | undefined
}

/** Options of `activateKeyVersion`. */
export interface KeyActivationOptions extends CallOptions {
  readonly keyset: Uint8Array
  readonly keyEpoch: number
  readonly readers: readonly Keyring[]
  readonly graceMs: number
}
