/**
 * Command arguments: fields of a built-in state machine's command that are not part of its content. They are stored in the
 * head's `args`, so the command's context and every proof cover them. Rules 3 and newer. At least one field must be
 * present.
 */
import { array, boolean, bytes, choice, record, refine, text, tuple, uint, type TypeOf } from '@cipherlog/core'
import { commandsPerBundleMax, keyBytesMax } from './command-bundle.ts'
import { clusterId, digest, id16, namespaceName, operationName, timeMs, timeMsMax } from './common.ts'
import { transition } from './own-circuit.ts'

/** Longest idempotency key, in bytes of UTF-8. */
export const idempotencyKeyBytesMax = 1024

/** CBOR [cluster, namespace, the caller's text], label `idempotency-key`, keyed by the name key. */
export const idempotencyKeyInput = tuple(clusterId, namespaceName, text(idempotencyKeyBytesMax))
/**
 * CBOR [cluster, namespace, blinded idempotency key, operation, stored key or empty, SHA-256 of the content], label
 * `idempotent-content`, keyed by the name key. Every writer can compute this hash, so a command carries its
 * `private-content` hash instead. Commands of older clients carry the hash itself.
 */
export const idempotentContentInput = tuple(
  clusterId,
  namespaceName,
  digest,
  operationName,
  bytes(0, keyBytesMax),
  digest,
)

/**
 * CBOR [blinded idempotency key, turn, whether the turn is closed], label `idempotency-turn`: the idempotency key of a
 * claim. Rules 5.
 */
export const idempotencyTurnInput = tuple(digest, uint(), boolean())

/**
 * A condition on the newest value of the command's key. If it fails, the command changes nothing. Without `position`, the
 * key must have no value. Only for namespaces of machine `kv`.
 */
const condition = record(
  'condition',
  {},
  {
    /** The command that must have written the newest value. */
    position: [
      1,
      record('value-position', {
        generation: [1, uint()],
        leaf: [2, uint()],
        command: [3, uint(commandsPerBundleMax - 1)],
      }),
    ],
    /**
     * A second stored key of the same name, because earlier versions used another Unicode form for some names. The newer
     * value of the two keys counts. A key that another group serves is treated as having no value.
     */
    otherKey: [2, bytes(1, keyBytesMax)],
    /**
     * Replaces `position` for a name whose value is stored under an earlier name key. It requires that nothing was ever
     * written under the command's key, and that log time is before this time, at which the earlier value expires.
     */
    unwrittenUntil: [3, timeMs],
    /**
     * Rules 5, with `unwrittenUntil`: the subject of the earlier value, and the version of its name key. The subject must
     * not have been erased under a later name key.
     */
    unerased: [4, record('unerased-subject', { subject: [1, bytes(1, 64)], nameKeyVersion: [2, uint(255)] })],
  },
)
export type Condition = TypeOf<typeof condition>

/** CBOR [ephemeral key, stored key of the cell], label `cell-name`, keyed by the shared point: the key of this one name. */
export const cellNameKeyInput = tuple(bytes(64), bytes(1, keyBytesMax))

/**
 * A cell's name, sealed to the readers of a key version: Diffie-Hellman on Baby Jubjub. Servers cannot check it. Readers
 * compare it with the stored key.
 */
export const sealedCellName = record('sealed-cell-name', {
  /** The epoch of the key version. */
  keyEpoch: [1, uint(0xffff_ffff, 1)],
  /** The writer's point x ‖ y. A writer uses one point for all names under a key version. */
  ephemeral: [2, bytes(64)],
  /** AES-256-GCM with nonce 0. The name is padded with FF bytes to 64, 128, 256, 512 or 1,024. */
  name: [3, bytes(64 + 16, 1024 + 16)],
})
export type SealedCellName = TypeOf<typeof sealedCellName>

/** When the written value expires: at a log time, or a duration after the log time of its bundle. Machine `kv` only. */
const expiry = choice('expiry', {
  at: [1, record('expiry-at', { time: [1, timeMs] })],
  after: [2, record('expiry-after', { ms: [1, uint(Number.MAX_SAFE_INTEGER, 1)] })],
})
export type Expiry = TypeOf<typeof expiry>

/** The log time at which a value expires. @param logTime - the log time of the bundle that writes it. */
export function expiryTime(expiry: Expiry, logTime: number): number {
  return Math.min(expiry.type === 'at' ? expiry.time : logTime + expiry.ms, timeMsMax)
}

/** The most tags of an append. Each costs 17 bytes in its head, and a term in the trail index. */
export const tagsMax = 4

/** The bits of `clears`. */
export const cleared = { subject: 1, expiry: 2 } as const

export const commandArguments = refine(
  record(
    'command-arguments',
    {},
    {
      idempotencyKey: [
        1,
        record('idempotency-key', {
          /**
           * Keyed hash of the caller's text. It shows which commands of a namespace have the same text, and nothing else.
           */
          key: [1, digest],
          /**
           * Keyed hash of the command's operation, key and content. It tells a repetition from another command under the
           * same key.
           */
          content: [2, digest],
        }),
      ],
      condition: [2, condition],
      expiry: [3, expiry],
      /** Lets readers list cells by name. Only for machines with cells. */
      cellName: [4, sealedCellName],
      /**
       * For an erasure without a key: the subject whose envelopes are erased. Rules 7: as the only argument of an erasure
       * whose key is the same 16 bytes, the id of the partition that is erased.
       */
      subject: [5, bytes(1, 64)],
      /** Rules 4: required for a put to a `kv` namespace with a circuit, and allowed nowhere else. It excludes `expiry`. */
      transition: [8, transition],
      /**
       * Rules 4: this many commands of the bundle, beginning with this one, are applied together or not at all. Machine
       * `kv` only, and under rules 5 also an append.
       */
      atomic: [9, uint(commandsPerBundleMax, 2)],
      /** Rules 5, only for the operation `claim`: the stored key whose write gets the turn, or empty if it has none. */
      claimed: [10, bytes(0, keyBytesMax)],
      /** Rules 5, only with `idempotencyKey`: the command is `unclaimed` if this other idempotency key is in use. */
      unlessUsed: [11, digest],
      /** Rules 5, machine `kv`: the number of the key event whose indexes the command keeps or has used. */
      indexes: [12, uint(Number.MAX_SAFE_INTEGER, 1)],
      /** Rules 5, only for an append: its blinded tags, in the order of their bytes. */
      tags: [13, array(id16, tagsMax, 1)],
      /** Rules 8, only for a put: what it drops on purpose if the live value has it. 1 is the subject, 2 the expiry, 3 both. */
      clears: [14, uint(3, 1)],
    },
  ),
  (value) => (Object.values(value).every((field) => field === undefined) ? 'there is no argument' : undefined),
)
export type CommandArguments = TypeOf<typeof commandArguments>
