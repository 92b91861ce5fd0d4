/**
 * A client replaces its signing key (docs/reference/protocol.md "Keys of clients"). Its id, grants, sessions and reader keys stay.
 *
 * The present key signs for the new one. Where one operator may sign key events alone, the client sends the event by
 * itself. Elsewhere operators sign it too, because each event ends the requests that they are signing.
 */
import { encode } from '@cipherlog/core'
import { labels, type Label } from '@cipherlog/crypto/hash'
import { signLabelled, verifyLabelled } from '@cipherlog/crypto/signature'
import { roles, type KeyOperation } from '@cipherlog/format'
import { clientKeyClaim } from '@cipherlog/format/client-key'
import { checkKeyUses, checkLiveClient } from './check-client.ts'
import { provesPossession } from '../model/claims.ts'
import { type EventStamp } from '../model/key-versions.ts'
import { useOfClient } from '../model/key-uses.ts'
import { refuse } from '../model/refusal.ts'
import { type ClientEntry, type RegistryState } from '../registry-state.ts'
import { clientKeysChangeSince } from '../model/rules.ts'

type ChangeClientKey = Extract<KeyOperation, { type: 'changeClientKey' }>

/**
 * A client changes its key by itself only once in this log time, in milliseconds. Each event stays on the log for ever, and
 * makes an operator who signs at the same moment sign again.
 */
export const keyChangeMsMin = 3_600_000

interface ClientKeyClaim {
  readonly cluster: Uint8Array
  readonly client: Uint8Array
  /** The new one. */
  readonly publicKey: Uint8Array
}

const claimBytes = ({ cluster, client, publicKey }: ClientKeyClaim): Uint8Array =>
  encode(clientKeyClaim, [cluster, client, publicKey])

/** The signature by which the present key of a client names the next one. 64 bytes. */
export function clientKeySignature(secretKey: Uint8Array, claim: ClientKeyClaim): Uint8Array {
  return signLabelled(secretKey, labels.clientKey, claimBytes(claim))
}

export function checkChangeClientKey(state: RegistryState, operation: ChangeClientKey): void {
  const { client, publicKey, possession, signature } = operation
  if (state.rulesVersion < clientKeysChangeSince) {
    refuse(
      'ERR_REGISTRY_RULES',
      `Rules ${state.rulesVersion} keep the first key of a client; raise them with \`cipherlog cluster rules ${clientKeysChangeSince}\`.`,
    )
  }
  const entry = checkLiveClient(state, client)
  // A key that the client had before may be stolen by now.
  checkKeyUses(state, [{ publicKey, use: `${useOfClient(client, publicKey).use} from now on` }])
  if (!provesPossession(publicKey, roles.client, state.cluster, possession)) {
    refuse(
      'ERR_REGISTRY_POSSESSION',
      'The client has not proven possession of the new key; have it sign for this cluster.',
    )
  }
  const claim = claimBytes({ cluster: state.cluster, client, publicKey })
  if (!verifyLabelled(entry.publicKey, labels.clientKey, claim, signature)) {
    refuse(
      'ERR_REGISTRY_SIGNATURES',
      'The present key of the client has not signed for the new one; sign with that one.',
    )
  }
}

/** @param logTime - undefined in a client. The replicas have checked the time for it. */
export function checkNotChangedLately({ keyChangedAt }: ClientEntry, logTime: number | undefined): void {
  if (logTime === undefined || keyChangedAt === undefined || logTime >= keyChangedAt + keyChangeMsMin) return
  refuse(
    'ERR_REGISTRY_KEY_STATE',
    `The client changed its key less than an hour ago; try again after ${new Date(keyChangedAt + keyChangeMsMin).toISOString()}, or have an operator sign.`,
  )
}

/** The client under its next key. */
export function withKey(entry: ClientEntry, publicKey: Uint8Array, { logTime }: EventStamp): ClientEntry {
  const earlierKeys = [entry.publicKey, ...(entry.earlierKeys ?? [])]
  return { ...entry, publicKey, earlierKeys, keyChangedAt: logTime }
}

/** Whether a client has signed something, with its present key or one that it had before. */
export function hasSigned(
  { publicKey, earlierKeys = [] }: ClientEntry,
  label: Label,
  bytes: Uint8Array,
  signature: Uint8Array,
): boolean {
  return [publicKey, ...earlierKeys].some((key) => verifyLabelled(key, label, bytes, signature))
}
