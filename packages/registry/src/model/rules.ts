/**
 * Rules have a number, which decides what a log allows (docs/operating/upgrade.md "Rules and features"). The genesis
 * fixes the first, and the key operation `setRules` raises it. Old numbers keep their meaning forever.
 *
 * Circuits come with the rules: a log accepts those of the genesis and of every `setRules` since.
 */
import { CipherlogError, equalBytes } from '@cipherlog/core'
import { modes, type Circuit, type Genesis, type GroupStart, type KeyOperation } from '@cipherlog/format'
import { checkOwnCircuits } from './own-circuits.ts'
import { refuse, type RegistryRefusalCode } from './refusal.ts'

/** The newest rules that a genesis or a key event can choose. This software knows all earlier ones too. */
export const rulesVersionMax = 8

/** The rules of a generation that begins with a rescue, unless it had newer ones. Nothing else leads to them. */
export const rescueRules = 6

/** First rules under which a namespace may name an application's own state machine. */
export const applicationMachinesSince = 2

/** First rules under which the SDK and the command write. They read under all, and replicas apply all. */
export const writesSince = 5

/** First rules under which commands of built-in state machines may carry an idempotency key. */
export const idempotencyKeysSince = 3

/**
 * First rules under which a key version may name other readers than the one before it, and a client its reader keys.
 */
export const readersChangeSince = 3

/** First rules under which sealed values can be erased. */
export const erasuresSince = 3

/** First rules under which key versions end by rule, and are retired and destroyed. */
export const keyLifeSince = 3

/** First rules under which a client can replace its signing key. */
export const clientKeysChangeSince = 3

/** First rules under which the name key can be replaced. */
export const nameKeysSince = 3

/** First rules under which operators can be replaced. */
export const operatorsChangeSince = 3

/** First rules under which the names of a namespace may be clear, in order. */
export const orderedNamespacesSince = 3

/** First rules under which a counter takes amounts that may be negative. */
export const adjustmentsSince = 3

/** First rules under which a cluster can have many logs. */
export const groupsSince = 3

/** First rules under which a contribution may carry the name of its cell. */
export const cellNamesSince = 3

/** First rules under which sums move to another key version. */
export const rekeySince = 3

/** First rules under which a namespace can have a retention period. */
export const retentionSince = 3

/** First rules under which a snapshot is due by the bytes of leaves too. */
export const snapshotsByBytesSince = 3

/** First rules under which the erasure of a subject ends its batch, and so takes effect at its own position. */
export const erasureEndsBatchSince = 4

/** First rules under which trustees can make a key, and a namespace can be a poll. */
export const pollsSince = 4

/** First rules with transactions. */
export const transactionsSince = 4

/** The first rules under which a backup of many logs is announced, and is therefore one moment for all clients. */
export const announcedBackupsSince = 4

/** First rules under which amounts can be proven without a set-up. */
export const rangeProofsSince = 4

/** First rules with claims, by which one log decides each idempotency key. */
export const claimsSince = 5

/** First rules under which an erasure needs no active key version. */
export const erasureWithoutKeySince = 5

/** First rules under which a condition on a value under an earlier name key sees the erasure of its subject. */
export const unerasedConditionsSince = 5

/** First rules under which a namespace can forbid deletion. */
export const noDeleteSince = 5

/** First rules under which an application's state machine can run in isolation. */
export const isolatedMachinesSince = 5

/** First rules that only software knows which counts retention from the end of a value, and not from its write. */
export const retentionFromEndSince = 5

/** First rules under which a value can commit to its message key. */
export const keyCommitmentsSince = 5

/** First rules with field indexes, and with idempotency keys in the parts of a transaction. */
export const indexesSince = 5

/** First rules under which an append can have a partition and tags, and can be part of a transaction. */
export const partitionedAppendsSince = 5

/** A quarantine outlasts a change of operators, and the state records one that names an entry without a leaf. */
export const lastingQuarantinesSince = 5

/** First rules under which a whole partition can be erased. They add nothing else. */
export const partitionErasuresSince = 7

/** First rules under which a put must state the subject and the expiry that the live value has. */
export const omissionsSince = 8

/** First rules under which the sealed bodies of rejected and aborted commands are not kept. */
export const rejectedBodiesSince = 8

/** First rules under which the log knows whether a namespace has subjects, partitions and expiry. */
export const declarationsSince = 8

/** First rules under which appends are numbered, and `count` proves their end. */
export const numberedAppendsSince = 8

/** First rules under which a new log can be permanent. */
export const permanentLogsSince = 8

/** First rules whose readers all understand a sealed `by` and `reason`. Replicas do not see them. */
export const attributionsSince = 8

/** First rules under which a client can replace another, and keeps its idempotency keys. */
export const successorsSince = 8

/** First rules under which a merge keeps the wraps that an envelope had first. */
export const firstWrapsSince = 8

/** The circuits that rules with range proofs accept in every cluster. They have no keys, so no log lists them. */
export const rangeCircuits: readonly string[] = ['range-32', 'range-16']

/** Whether the rules accept a circuit that needs no key. */
export function acceptsRangeCircuit({ rulesVersion }: { readonly rulesVersion: number }, id: string): boolean {
  return rulesVersion >= rangeProofsSince && rangeCircuits.includes(id)
}

/**
 * The lifetime of an idempotency key, in log time from its first command: a week, and one day for weekly jobs that run
 * late.
 */
export const idempotencyKeyMs = 8 * 86_400_000

/** Whether this software lets a genesis or a key event choose these rules. */
export function knowsRules(rulesVersion: number): boolean {
  return rulesVersion >= 1 && rulesVersion <= rulesVersionMax && rulesVersion !== rescueRules
}

/** The rules of the generation that a group start begins. @param before - the rules with which the last one ended. */
export function rulesAfterStart(before: number, { rescue, erasures }: Pick<GroupStart, 'rescue' | 'erasures'>): number {
  return Math.max(before, rescue?.rules ?? 0, erasures?.partitions === undefined ? 0 : partitionErasuresSince)
}

/**
 * Refuses an operation unless the rules are at least `since`.
 * @param limit - what the older rules do, such as `keep the first operators`.
 * @throws {@link RefusedError} with `code`.
 */
export function requireRules(
  { rulesVersion }: { readonly rulesVersion: number },
  since: number,
  limit: string,
  code: RegistryRefusalCode = 'ERR_REGISTRY_RULES',
): void {
  if (rulesVersion >= since) return
  refuse(code, `Rules ${rulesVersion} ${limit}; raise them with \`cipherlog cluster rules ${since}\`.`)
}

/** @throws {@link RefusedError} `ERR_REGISTRY_RULES` under rules that keep the readers of a keyset forever. */
export function requireReadersChange(state: { readonly rulesVersion: number }): void {
  requireRules(state, readersChangeSince, 'keep the first readers of a keyset')
}

/**
 * The error for a log that this software must not write to. Nothing is wrong with the log.
 * @param what - such as `The next key event asks for rules 3`.
 */
export function unknownRules(what: string, rulesVersion: number): CipherlogError {
  const remedy =
    rulesVersion === rescueRules
      ? `to which only a rescue leads; name rules ${rulesVersionMax}`
      : `this software knows rules ${rulesVersionMax} and older; install a version that knows rules ${rulesVersion}`
  return new CipherlogError('ERR_RULES_UNKNOWN', `${what}, ${remedy}.`, { details: { rulesVersion, rulesVersionMax } })
}

/**
 * @throws {@link CipherlogError} `ERR_RULES_UNKNOWN` if this software does not know the event's rules.
 * @throws {@link RefusedError} `ERR_REGISTRY_RULES`.
 */
export function checkSetRules(
  state: { readonly genesis: Genesis; readonly rulesVersion: number; readonly circuits: readonly Circuit[] },
  { rulesVersion, circuits = [] }: Extract<KeyOperation, { type: 'setRules' }>,
): void {
  if (rulesVersion < state.rulesVersion) {
    refuse('ERR_REGISTRY_RULES', `Rules ${state.rulesVersion} are in effect and never go back; name those or newer.`)
  }
  if (rulesVersion === state.rulesVersion && circuits.length === 0) {
    refuse('ERR_REGISTRY_RULES', `Rules ${rulesVersion} are in effect already; the event changes nothing.`)
  }
  checkOwnCircuits(rulesVersion, circuits)
  const problem = problemOfCircuits(state.genesis.mode, circuits, state.circuits)
  if (problem !== undefined) refuse('ERR_REGISTRY_RULES', problem.message)
  if (rulesVersion !== state.rulesVersion && !knowsRules(rulesVersion))
    throw unknownRules(`The key event asks for rules ${rulesVersion}`, rulesVersion)
}

/**
 * A sentence that says why these circuits cannot be added to the accepted ones: one is listed twice or has no ceremony.
 */
export function problemOfCircuits(
  mode: Genesis['mode'],
  circuits: readonly Circuit[],
  accepted: readonly Circuit[] = [],
): { readonly kind: 'twice' | 'ceremony'; readonly message: string } | undefined {
  const all = [...accepted]
  for (const circuit of circuits) {
    const { id, verificationKey, ceremony } = circuit
    if (all.some((other) => other.id === id || equalBytes(other.verificationKey, verificationKey))) {
      return { kind: 'twice', message: `The circuit ${id} or its key is listed twice; list each once.` }
    }
    if (mode === modes.production && ceremony === undefined) {
      return {
        kind: 'ceremony',
        message: `The keys of circuit ${id} are for development: anyone who took part in making them can forge proofs. Run a ceremony, or set the mode to development.`,
      }
    }
    all.push(circuit)
  }
  return undefined
}
