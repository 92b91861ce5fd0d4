/**
 * Key events that a client or a node signs by itself: the client's next key, a backup point and its announcement.
 *
 * This is allowed where one operator may sign key events alone. Elsewhere operators sign these too, because each event
 * invalidates the requests that several of them are signing.
 */
import { labels } from '@cipherlog/crypto/hash'
import { signLabelled, verifyLabelled } from '@cipherlog/crypto/signature'
import { roles, type KeyOperation, type KeyQuorum } from '@cipherlog/format'
import { assembleKeyEvent, type OpenedKeyEvent } from './key-event.ts'
import { refuse } from '../model/refusal.ts'

type Backup = Extract<KeyOperation, { type: 'backup' | 'announceBackup' }>

/** Public keys of the clients and nodes that may sign alone, by client id or peer id. */
export interface SoleSigners {
  readonly client: (id: Uint8Array) => Uint8Array | undefined
  readonly node: (id: Uint8Array) => Uint8Array | undefined
}

/** The least log time between two backups that a node signs, so that a stolen key cannot block operators for long. */
export const nodeBackupMsMin = 600_000

/** Groups stop asking the root log for an announced backup after this much of its log time. */
export const backupAnnouncedMsMax = 60_000

/** The signed event of a client that sends it by itself. @param secretKey - the client's present key. */
export function signAsClient(eventBytes: Uint8Array, secretKey: Uint8Array): Uint8Array {
  return assembleKeyEvent(eventBytes, [[roles.client, 0, signLabelled(secretKey, labels.keyEvent, eventBytes)]])
}

/** The signed event `backup` or `announceBackup` of a node, which it names. @param secretKey - the node's answer key. */
export function signAsNode(eventBytes: Uint8Array, secretKey: Uint8Array): Uint8Array {
  return assembleKeyEvent(eventBytes, [[roles.answer, 0, signLabelled(secretKey, labels.keyEvent, eventBytes)]])
}

/** Whether a client has signed an event, and no operator. */
export function isByClient({ signatures }: Pick<OpenedKeyEvent, 'signatures'>): boolean {
  return signatures[0]![0] === roles.client
}

/** @param publicKey - present key of the signer; undefined if there is no such client or node. */
export function checkSignedAlone(
  { eventBytes, signatures }: OpenedKeyEvent,
  { threshold }: KeyQuorum,
  role: typeof roles.client | typeof roles.answer,
  publicKey: Uint8Array | undefined,
): void {
  if (threshold > 1) {
    refuse('ERR_REGISTRY_SIGNATURES', `${threshold} operators must sign in this cluster; have them sign the event.`)
  }
  const [first, ...others] = signatures
  const isSigned = publicKey !== undefined && verifyLabelled(publicKey, labels.keyEvent, eventBytes, first![2])
  if (!isSigned || first![0] !== role || first![1] !== 0 || others.length > 0) {
    const signer = role === roles.client ? 'client' : 'node'
    refuse('ERR_REGISTRY_SIGNATURES', `Only the present key of the ${signer} signs the event; sign with that one.`)
  }
}

/**
 * @param lastAt - log time of the last backup or, for an announcement, of the last of either; undefined if there was none.
 * @param logTime - undefined in a client. The replicas have checked the time for it.
 */
export function checkBackupDue({ node }: Backup, lastAt: number | undefined, logTime: number | undefined): void {
  if (node === undefined || lastAt === undefined || logTime === undefined || logTime >= lastAt + nodeBackupMsMin) return
  refuse(
    'ERR_REGISTRY_BACKUP',
    'The last backup began less than ten minutes ago; copy the logs up to its backup point.',
  )
}
