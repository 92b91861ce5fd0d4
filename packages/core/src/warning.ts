/** Warnings of the library, and how they reach a program that does not ask for them. */

/**
 * The codes of warnings, apart from the kinds of a `DataFinding`. `npm run reference-docs` publishes their comments, and
 * test/repo/warnings.test.ts compares them with the sources. `Warning.code` stays a string, as it was released.
 */
export type WarningCode =
  // Opening a schema
  /** `open` has created a local cluster in this folder. Its severity is `info`. */
  | 'cluster-created'
  /** Something about the local node needs attention, such as a changed address. */
  | 'local-node'
  /** A local `open` has given an existing client further rights, or has replaced a revoked client, as the schema declares. */
  | 'rights-from-schema'
  /** The cluster has a different retention or term from the schema. That is expected after a rollback of the application. */
  | 'schema-step-left'
  /**
   * A reader cannot open older values until an operator runs the rewrap, rekey or invitation that the message names. `open` finds that
   * in a sample. When a call gives the grant, the severity is `info`.
   */
  | 'older-data-closed'
  /** A node did not take the file of a declared circuit, and will fetch it from another node. */
  | 'circuit-not-uploaded'
  /** No record has the fields of a new index. */
  | 'index-empty'
  // Writes
  /** The schema's validator adds or changes a field, but the value is stored as it was given. `store: 'given'` accepts that. */
  | 'value-not-parsed'
  /** The erasure of a partition omits a namespace that the schema calls `partitioned`. The option `except` accepts that. */
  | 'partition-kept'
  // Streams and replicated machines
  /**
   * A stream has skipped a value that it cannot open or may not read; `skipUnreadable` or `onProblem` accepts that. The code also
   * reports that `consume` continues from an offset of `changes` that has skipped other partitions or tags.
   */
  | 'value-passed'
  /** A stream continues without a lost value whose position is in `acceptedLosses`, or in the `skip` of a machine. */
  | 'loss-accepted'
  /**
   * A machine has replayed commands of an older version, and its `apply` never read `facts.version`. If no changed rule concerns those
   * commands, pass `appliesToOlderCommands: true`.
   */
  | 'answers-may-change'
  /** A `log` namespace has got a shorter retention, so a machine that is replicated there needs a snapshot. */
  | 'machine-needs-snapshot'
  // SQL views
  /** No record has the field of a declared column, so the column is null in every row. */
  | 'field-missing'
  /** A query compares a time with a number, with other text, or with spellings that the view cannot convert there. */
  | 'time-not-compared'
  /** A date function gives null for stored values that SQLite cannot read as times. */
  | 'time-not-read'
  /** A query compares a time without a zone with times that have a zone. */
  | 'time-without-zone'
  // Changes of clients and grants
  /**
   * No key was rotated, because the log records no reader keys for the client. The severity is `info`, unless a reader without a
   * client may be this one. Leave such a reader out of the `members` of `rotateKey`.
   */
  | 'keys-unknown'
  /**
   * A group has not confirmed a change of keys, rights or indexes within 10 seconds. The message says how long the group may still
   * accept the old ones. A call with `onGroup` reports the group there instead.
   */
  | 'groups-unconfirmed'
  /** The removed client is a trustee, whose share of a key cannot be withdrawn. */
  | 'trustee-keeps-share'
  /** Raising the rules lets this client erase whole partitions with its grant `erase`. */
  | 'rules-widen-grant'
  /**
   * The client cannot write to a namespace with indexes, because it is no reader there; the severity is then `info`. After a theft,
   * the code names the clients that need a new invitation for the new name key.
   */
  | 'writer-without-key'
  /** The grant `delete` lets a client reset a name, so that the namespace's rule treats the name as new. Its severity is `info`. */
  | 'grant-resets-rule'
  /** A grant matches no namespace. Its severity is `info`. */
  | 'unknown-namespace'
  /** The invited client already has another label, and keeps it. Its severity is `info`. */
  | 'label-ignored'
  /** The invited client shares its label with another client. Its severity is `info`. */
  | 'label-repeated'
  // Differences between keys and grants
  /** A revoked client can open new values, because the key was not rotated after the revocation. */
  | 'revoked-client-reads'
  /**
   * A client can open new values, although its grant was removed or has expired. The severity is `info` if the client is the only
   * reader.
   */
  | 'reader-without-grant'
  /** Writers may still use a replaced key that a former reader has. */
  | 'reader-in-grace'
  /** The client may read only some namespaces of a keyset, but its key opens all of them. */
  | 'keyset-shared'
  /** A former reader knows the key of an index. `cipherlog indexes list` shows which indexes need a rebuild. */
  | 'index-exposed'
  /** The old secret of a client still works beside its new one. */
  | 'replacement-unfinished'
  /** A recovery kit holds the key of a former operator. The severity is `info` if it also holds that of a current one. */
  | 'kit-of-former-operator'
  /**
   * A keyset has a reader that belongs to no client, such as a further keyring that was named in `createKeyset`. Its severity is
   * `info`.
   */
  | 'reader-without-client'
  /**
   * The client may read a namespace, but cannot decrypt its new values. The severity is `info`, unless `setGrants` gives the grant to
   * a client that once had the key. Pass `read: true` in that case.
   */
  | 'grant-without-key'
  // Keys and keyrings
  /** One keyring holds the only copy of a new signing key, or of a version of a destroyable keyset. Back up that keyring. */
  | 'only-copy'
  /** The keyring is at least 80% full. */
  | 'keyring-nearly-full'
  /** The recovery kit lacks what its `gaps` list. */
  | 'kit-incomplete'
  /** A drafted destruction leaves the secret key in the keyring until you repeat the call. */
  | 'secret-not-destroyed'
  /**
   * `rotateDueKeys` has left a due key alone, because a cell has at most one slice left, or because its keyset must first choose
   * whether it is destroyable.
   */
  | 'rotation-withheld'
  /** The maker of the namespace's proving keys can forge its proofs. Its severity is `info`. */
  | 'development-keys'
  // Sums
  /** A cell has at most three slices left. Each key version under which the cell is written takes a slice. */
  | 'few-slices-left'
  /** A rekey has nearly filled the active slice of a vector, so its key is due for rotation. */
  | 'slice-filled'
  /** A version of a counter's key is destroyed. The single amounts under it are lost, and so are the earlier sums that need them. */
  | 'amounts-unreadable'

/** Something that a call has left for its caller to decide or to do (docs/reference/warnings.md). */
export interface Warning {
  /** Stable, such as `only-copy`. A later release may add codes. */
  readonly code: string
  /** `warning`: secrecy, a key or data is at risk, or an option was ignored. `info`: the state may be intended. */
  readonly severity: 'warning' | 'info'
  /** Says what is wrong and what to do. */
  readonly message: string
}

interface Host {
  readonly process?: { emitWarning?(message: string, options: { type: string; code: string }): void }
}

/** Emits a process warning of the type `CipherlogWarning`. A browser shows it in its console. */
export function emitWarning({ code, message }: Warning): void {
  const { process: host } = globalThis as Host
  if (host?.emitWarning === undefined) console.warn(`Cipherlog: ${message}`)
  else host.emitWarning(message, { type: 'CipherlogWarning', code })
}
