/**
 * Replaces the operators of a cluster, and the recovery set that can replace them if they lose their keys
 * (docs/reference/protocol.md "Operators"). A person who shall be an operator makes a key, and sends its public half as one line.
 */
import type { Cipherlog, Keyring } from '@cipherlog/client'
import { freeOperatorIndex, type EventSender } from '@cipherlog/client/internal'
import {
  CipherlogError,
  encode,
  equalBytes,
  errorCode,
  systemRandom,
  toBase64,
  toHex,
  type Random,
} from '@cipherlog/core'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import { roles, type KeyQuorum } from '@cipherlog/format'
import type { Recovery } from '@cipherlog/format/genesis'
import { operatorRequest, type NewOperators, type OperatorRequest } from '@cipherlog/format/new-operators'
import { isSameOperators, possessionOf } from '@cipherlog/registry'
import { nameOfClient, operatorKeysInKit } from '@cipherlog/registry/access'
import { decodeLine } from './invitation.ts'
import { kitsOf } from './kit/coverage.ts'
import type { AppliedEvent, Operator, SubmitOptions } from './operator.ts'

const prefix = 'cipherlog-operator:'

/**
 * Makes a key with which the holder of a keyring can become an operator, or hold a key of the recovery set. The caller
 * saves the keyring.
 * @returns the line for the present operators. It holds no secret.
 */
export function requestToOperate(keyring: Keyring, cluster: Uint8Array, random: Random = systemRandom): string {
  const index = freeOperatorIndex(keyring.operators(cluster))
  const secretKey = keyring.newSigningKey(random)
  keyring.add({ type: 'operator', cluster, index, secretKey })
  const request: OperatorRequest = {
    version: 1,
    cluster,
    publicKey: publicKeyOf(secretKey),
    asOperator: possessionOf(secretKey, roles.operator, cluster),
    asRecovery: possessionOf(secretKey, roles.recovery, cluster),
  }
  return prefix + toBase64(encode(operatorRequest, request))
}

export interface NewOperatorsOptions {
  /** Number of operators that must sign; default: as now. */
  readonly threshold?: number | undefined
  /** Lines of {@link requestToOperate}. */
  readonly add?: readonly string[]
  /** Public keys of operators who leave. */
  readonly remove?: readonly Uint8Array[]
  /** A new recovery set. Default: the current one, if there is one. */
  readonly recovery?: {
    readonly threshold: number
    /** How long the operators can refuse, in milliseconds of log time. */
    readonly delayMs: number
    /** Lines of {@link requestToOperate}, of all its keys. */
    readonly keys: readonly string[]
  }
}

/**
 * The change of operators that an event carries.
 * @throws CipherlogError `ERR_INVITATION` if a line is incomplete or for another cluster; `ERR_REGISTRY_UNKNOWN` if a key
 *   to remove is not that of an operator.
 */
export function newOperators(
  { cluster, operators }: { readonly cluster: Uint8Array; readonly operators: KeyQuorum },
  { threshold = operators.threshold, add = [], remove = [], recovery }: NewOperatorsOptions,
): NewOperators {
  const stay = operators.keys.filter((key) => !remove.some((other) => equalBytes(key, other)))
  const unknown = remove.find((key) => !operators.keys.some((other) => equalBytes(key, other)))
  if (unknown !== undefined) {
    throw new CipherlogError('ERR_REGISTRY_UNKNOWN', `No operator has the key ${toHex(unknown)}.`)
  }
  const come = add.map((line) => opened(line, cluster))
  const recoverers = recovery?.keys.map((line) => opened(line, cluster)) ?? []
  const set: Recovery | undefined = recovery && {
    keys: { threshold: recovery.threshold, keys: recoverers.map(({ publicKey }) => publicKey) },
    delayMs: recovery.delayMs,
  }
  return {
    operators: { threshold, keys: [...stay, ...come.map(({ publicKey }) => publicKey)] },
    possessions: [
      ...come.map(({ asOperator }, i): NewOperators['possessions'][number] => [
        roles.operator,
        stay.length + i,
        asOperator,
      ]),
      ...recoverers.map(({ asRecovery }, i): NewOperators['possessions'][number] => [roles.recovery, i, asRecovery]),
    ],
    ...(set === undefined ? {} : { recovery: set }),
  }
}

/** As {@link Operator.setOperators}. */
export async function setOperators(
  operator: Operator,
  events: EventSender,
  change: NewOperatorsOptions,
  { keepKit = false, ...options }: SubmitOptions & { readonly keepKit?: boolean | undefined },
): Promise<AppliedEvent & { readonly revokedKits: readonly Uint8Array[] }> {
  const { view } = events.log
  const removed = keepKit ? [] : (change.remove ?? []).map((key) => toHex(key))
  const formerKits = () =>
    kitsOf(events.registry).filter((kit) => operatorKeysInKit(kit).some((key) => removed.includes(key)))
  const reason = 'its operator was removed'
  const revokedKits: Uint8Array[] = []
  if (events.isDraft) {
    // The present operators sign all events of a request, so their change is the last one.
    for (const { id } of formerKits()) {
      await operator.removeClient(id, reason)
      revokedKits.push(id)
    }
  }
  const event = await events.submit(
    async () => ({ type: 'setOperators', ...newOperators((await view.refresh()).registry, change) }),
    options,
  )
  const left: string[] = []
  for (const kit of formerKits()) {
    try {
      await operator.removeClient(kit.id, reason)
    } catch (error) {
      if (!['ERR_KEY_MISSING', 'ERR_KEYS_NOT_TAKEN'].includes(errorCode(error) ?? '')) throw error
      left.push(
        `The kit ${nameOfClient(kit)} still reads. Finish with \`cipherlog clients revoke ${toHex(kit.id)} --reason former-operator\`. ${(error as Error).message}`,
      )
    }
    if (events.registry.client(kit.id)!.revoked !== undefined) revokedKits.push(kit.id)
  }
  const details = { ...event, revokedKits }
  if (left.length > 0)
    throw new CipherlogError('ERR_KEYS_NOT_TAKEN', `The operators are changed. ${left.join(' ')}`, { details })
  if (events.isDraft || revokedKits.length === 0 || kitsOf(events.registry).length > 0) return details
  const message =
    "The operators are changed, and the removed one's recovery kit is revoked. No kit is left, so run `cipherlog kit create FILE`."
  throw new CipherlogError('ERR_NO_KIT_LEFT', message, { details })
}

/** Throws as {@link Operator.recoverOperators}. */
export async function recoverOperators(
  operator: Operator,
  log: Cipherlog,
  change: NewOperatorsOptions,
): Promise<{ readonly event: AppliedEvent; readonly announcedUntil: number | undefined }> {
  const { registry } = await log.view.refresh()
  const wanted = newOperators(registry, change)
  const { announced, recovery } = registry.operatorSet
  const isAnnounced = announced !== undefined && isSameOperators(announced.operation, wanted)
  const type = isAnnounced ? 'setOperators' : 'announceOperators'
  const event = await operator.submit({ type, ...wanted }, { byRecovery: true })
  const now = log.view.current.batchRecord.logTime
  return { event, announcedUntil: isAnnounced ? undefined : now + (recovery?.delayMs ?? 0) }
}

function opened(line: string, cluster: Uint8Array): OperatorRequest {
  const request = decodeLine(line, prefix, operatorRequest)
  if (equalBytes(request.cluster, cluster)) return request
  throw new CipherlogError('ERR_INVITATION', 'The line is for another cluster; ask for one for this cluster.')
}
