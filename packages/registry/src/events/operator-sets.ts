/**
 * The operators of a cluster, and how others replace them (docs/reference/protocol.md "Operators").
 *
 * Invariant: an event is signed by the operators who were current before it, or by the recovery set if it replaces
 * operators who have lost their keys.
 */
import { encode, equalBytes, toHex } from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { roles, type Genesis, type KeyEvent, type KeyOperation, type KeyQuorum } from '@cipherlog/format'
import type { Recovery } from '@cipherlog/format/genesis'
import { newOperators, type NewOperators as NewOperatorsFormat } from '@cipherlog/format/new-operators'
import { checkKeyUses } from './check-client.ts'
import { provesPossession } from '../model/claims.ts'
import type { OpenedKeyEvent } from './key-event.ts'
import type { KeyUse } from '../model/key-uses.ts'
import { checkSignedBy, problemOfQuorum, type SigningRole } from '../model/operator-signatures.ts'
import { refuse } from '../model/refusal.ts'
import type { RegistryState } from '../registry-state.ts'
import { operatorsChangeSince, requireRules } from '../model/rules.ts'
import { checkSignedAlone, isByClient, type SoleSigners } from './signed-alone.ts'

type NewOperators = Extract<KeyOperation, { type: 'setOperators' | 'announceOperators' }>

/** The current operators. */
export interface OperatorSet {
  /** Number of the key event that set them; 0: genesis. */
  readonly version: number
  readonly quorum: KeyQuorum
  readonly recovery?: Recovery | undefined
  /** The recovery set's last announcement, unless the operators have refused it. */
  readonly announced?: Announced | undefined
}

interface Announced {
  readonly operation: NewOperators
  /** Milliseconds; undefined in a client, which does not know the times of single events. */
  readonly logTime: number | undefined
}

export function operatorsOfGenesis({ operators, recovery }: Genesis): OperatorSet {
  return { version: 0, quorum: operators, recovery }
}

/** Whether an event belongs in the policy chain, because it changes who signs for the cluster. */
export function changesPolicy({ type }: KeyOperation): boolean {
  return type === 'cosignerSet' || type === 'setOperators'
}

/**
 * Checks that enough authorized signers have signed an event, and nobody else.
 * @throws {@link RefusedError} `ERR_REGISTRY_SIGNATURES`.
 */
export function checkEventSignatures(
  opened: OpenedKeyEvent,
  { quorum, recovery }: Pick<OperatorSet, 'quorum' | 'recovery'>,
  alone?: SoleSigners,
): void {
  const { event, eventBytes, signatures } = opened
  const { operation } = event
  const { type } = operation
  if (type === 'changeClientKey' && isByClient(opened)) {
    return checkSignedAlone(opened, quorum, roles.client, alone?.client(operation.client))
  }
  if ((type === 'backup' || type === 'announceBackup') && operation.node !== undefined) {
    return checkSignedAlone(opened, quorum, roles.answer, alone?.node(operation.node))
  }
  const isRecovery = type === 'announceOperators' || (type === 'setOperators' && isByRecovery({ signatures }))
  if (!isRecovery) return checkSignedBy('key event', labels.keyEvent, eventBytes, signatures, roles.operator, quorum)
  if (recovery === undefined) refuse('ERR_REGISTRY_SIGNATURES', 'The cluster has no recovery set; operators must sign.')
  checkSignedBy('key event', labels.keyEvent, eventBytes, signatures, roles.recovery, recovery.keys)
}

/** Whether the recovery set has signed an event, and not the operators. */
export function isByRecovery({ signatures }: Pick<OpenedKeyEvent, 'signatures'>): boolean {
  return signatures[0]![0] === roles.recovery
}

/** Checks new operators by themselves: a quorum that can sign, keys of their own, and proofs of possession. */
export function checkNewOperators(state: RegistryState, { operators, recovery, possessions }: NewOperators): void {
  requireRules(state, operatorsChangeSince, 'keep the first operators')
  const problem =
    problemOfQuorum('operators', operators) ?? (recovery && problemOfQuorum('recovery keys', recovery.keys))
  if (problem !== undefined) refuse('ERR_REGISTRY_OPERATOR_SET', problem)
  const added = addedKeys({ operators, recovery }, state.operators)
  checkKeyUses(state, added)
  for (const { role, index, publicKey } of added) {
    const proof = possessions.find((each) => each[0] === role && each[1] === index)
    if (proof === undefined || !provesPossession(publicKey, role, state.cluster, proof[2])) {
      refuse(
        'ERR_REGISTRY_POSSESSION',
        `The ${role === roles.operator ? 'operator' : 'recovery'} key ${toHex(publicKey)} has not proven possession; have its holder sign for this cluster.`,
      )
    }
  }
  if (possessions.length !== added.length) {
    refuse('ERR_REGISTRY_POSSESSION', `Expected ${added.length} proofs of possession, one for each new key.`)
  }
}

/** The keys that the present operators and the present recovery set do not have, with their indexes and uses. */
export function addedKeys(
  { operators, recovery }: Pick<NewOperators, 'operators' | 'recovery'>,
  present: Pick<OperatorSet, 'quorum' | 'recovery'>,
): (KeyUse & { readonly role: SigningRole; readonly index: number })[] {
  const added = (role: SigningRole, keys: readonly Uint8Array[], kept: readonly Uint8Array[] = []) =>
    keys.flatMap((publicKey, index) =>
      kept.some((other) => equalBytes(publicKey, other))
        ? []
        : [
            {
              role,
              index,
              publicKey,
              use: `${role === roles.operator ? 'operator' : 'recovery key'} ${toHex(publicKey)}`,
            },
          ],
    )
  return [
    ...added(roles.operator, operators.keys, present.quorum.keys),
    ...added(roles.recovery, recovery?.keys.keys ?? [], present.recovery?.keys.keys),
  ]
}

/**
 * Checks that the recovery set may replace the operators now: it has announced exactly this, and its delay has passed
 * without a refusal.
 * @param logTime - undefined in a client. The replicas have checked the delay for it.
 * @throws {@link RefusedError} `ERR_REGISTRY_RECOVERY`.
 */
export function checkRecovery(
  { announced, recovery }: OperatorSet,
  { operation }: Pick<KeyEvent, 'operation'>,
  logTime: number | undefined,
): void {
  const isAnnounced = announced !== undefined && isSameOperators(announced.operation, operation as NewOperators)
  if (!isAnnounced) {
    refuse(
      'ERR_REGISTRY_RECOVERY',
      'The recovery set has not announced these operators, or the present ones have refused them; announce them first.',
    )
  }
  const { delayMs } = recovery!
  if (logTime === undefined || announced.logTime === undefined || logTime >= announced.logTime + delayMs) return
  refuse(
    'ERR_REGISTRY_RECOVERY',
    `The operators can still refuse; send the event again after log time ${announced.logTime + delayMs}.`,
  )
}

/** @throws {@link RefusedError} `ERR_REGISTRY_RECOVERY`. */
export function checkRefusal({ announced }: OperatorSet): void {
  if (announced === undefined)
    refuse('ERR_REGISTRY_RECOVERY', 'The recovery set has no pending announcement to refuse.')
}

/** Whether two events would make the same operators. */
export function isSameOperators(a: NewOperatorsFormat, b: NewOperatorsFormat): boolean {
  return equalBytes(encode(newOperators, partsOf(a)), encode(newOperators, partsOf(b)))
}

function partsOf({ operators, possessions, recovery }: NewOperatorsFormat): NewOperatorsFormat {
  return { operators, possessions, ...(recovery === undefined ? {} : { recovery }) }
}

/** The operators after an event that was checked. */
export function operatorsAfter(
  present: OperatorSet,
  { number, operation }: Pick<KeyEvent, 'number' | 'operation'>,
  logTime?: number,
): OperatorSet {
  const { type } = operation
  if (type === 'setOperators') {
    return { version: number, quorum: operation.operators, recovery: operation.recovery ?? present.recovery }
  }
  if (type === 'announceOperators') return { ...present, announced: { operation, logTime } }
  return type === 'refuseOperators' ? { ...present, announced: undefined } : present
}
