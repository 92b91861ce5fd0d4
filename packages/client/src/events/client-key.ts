/**
 * A client replaces its signing key. Its id, grants, sessions and reader keys stay.
 *
 * Invariant: the new key is in the keyring's file before it is sent to the log, and the current key stays there until
 * the new one is proven to be in effect. So a crash at any point loses no key, and another call finishes what the first
 * began.
 */
import { emitWarning, type Warning } from '@cipherlog/core'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import { roles, type KeyOperation } from '@cipherlog/format'
import { clientKeySignature, possessionOf, signAsClient } from '@cipherlog/registry'
import type { Cipherlog } from '../cipherlog.ts'
import { checkMayWrite, LiveIdentity } from '../keys/identity.ts'
import { withDeadline, type CallOptions } from '../model/deadline.ts'
import { identityMissing, keyMissing } from '../model/errors.ts'
import type { AppliedEvent } from './event-options.ts'
import { EventSender } from './event-sender.ts'
import { inTurn } from './event-turns.ts'

/**
 * Creates the next signing key, and the operation with which the current key names it. Returns undefined if the change
 * that an earlier call began has already taken effect.
 */
export async function nextClientKey(log: Cipherlog): Promise<KeyOperation | undefined> {
  const { identity, keyring, cluster, random, view } = log
  if (!(identity instanceof LiveIdentity)) throw identityMissing()
  const { client } = identity
  const began = identity.nextSecretKey !== undefined
  await view.refresh()
  await checkMayWrite(identity, view)
  if (began && identity.nextSecretKey === undefined) return undefined
  if (keyring.identity(cluster, client) === undefined) throw keyMissing('the present key of this client')
  const next = keyring.nextClientKey(cluster, client) ?? keyring.newSigningKey(random)
  keyring.add({ type: 'nextClient', cluster, client, secretKey: next })
  await keyring.save()
  identity.expect(next)
  const publicKey = publicKeyOf(next)
  return {
    type: 'changeClientKey',
    client,
    publicKey,
    possession: possessionOf(next, roles.client, cluster),
    signature: clientKeySignature(identity.secretKey, { cluster, client, publicKey }),
  }
}

/** As `Cipherlog.changeKey`. */
export function changeClientKey(
  log: Cipherlog,
  options: CallOptions,
  warn: (warning: Warning) => void = emitWarning,
): Promise<AppliedEvent | undefined> {
  return withDeadline(log.clock, options, async (deadline) => {
    const events = new EventSender(log, [], warn)
    const event = await inTurn(log, async () => {
      deadline?.signal.throwIfAborted()
      const operation = await nextClientKey(log)
      if (operation === undefined) return undefined
      const { secretKey } = log.identity!
      await log.view.refresh()
      return events.propose(signAsClient(await events.build(operation), secretKey), {})
    })
    await checkMayWrite(log.identity!, log.view)
    await log.keyring.save()
    if (event === undefined) await events.confirmInGroups()
    warn({
      code: 'only-copy',
      severity: 'warning',
      message: 'This keyring holds the only copy of the new key. Back it up.',
    })
    return event
  })
}
