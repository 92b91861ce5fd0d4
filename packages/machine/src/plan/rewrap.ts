/**
 * Rewraps of key envelopes (docs/reference/protocol.md "Rewrapping"). A rewrap is a record of its own beside its
 * envelope. It replaces the envelope's wraps once another reader has confirmed that it holds the right key. If a
 * version has only one reader, that reader confirms it.
 *
 * Invariant: wraps that readers can open are dropped only for others that a reader has opened.
 */
import { concatBytes, encode, equalBytes, tryDecode } from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import { verifyLabelled } from '@cipherlog/crypto/signature'
import {
  rewrap as rewrapCodec,
  rewrapClaim,
  rewrapKeyOf,
  storedEnvelope,
  verdicts,
  type CommandBodies,
  type CommandHead,
  type Rewrap,
  type StoredEnvelope,
  type Verdict,
} from '@cipherlog/format'
import type { KeysetEntry, Registry } from '@cipherlog/registry'
import { hasExactly } from '../state/head-parts.ts'
import { storedEnvelopeOf } from '../state/envelopes.ts'
import { checkServes, type PlanContext } from './context.ts'
import { stateKeys, statePrefixes } from '../state/state-keys.ts'
import type { State, Transaction } from '../state/state.ts'

type Readable = Pick<State, 'get'>

/** The rewrap or confirmation in the command of an envelope; undefined if it holds something else. */
export function rewrapIn({ args }: Pick<CommandHead, 'args'>): Rewrap | undefined {
  return args && tryDecode(rewrapCodec, args)
}

/**
 * Whether the head is that of a rewrap or confirmation, signed by a present reader of the keyset. Pure.
 */
export function acceptsRewrap(registry: Registry, head: CommandHead): boolean {
  const rewrap = registry.readersChange ? rewrapIn(head) : undefined
  if (rewrap === undefined) return false
  const { envelope, reader, signature, confirmed } = rewrap
  const keyset = registry.keyset(head.keyset)
  const version = keyset?.versions.get(head.keyEpoch)?.version
  if (keyset === undefined || version === undefined || rewrapKeyOf(version) === undefined) return false
  if (!hasExactly(head, confirmed === undefined ? ['args', 'wraps'] : ['args'])) return false
  if (!readersOf(keyset).some((key) => equalBytes(key, reader))) return false
  const subject = confirmed ?? head.wraps!.sha256
  const claim = encode(rewrapClaim, [
    ...([registry.cluster, head.keyset, head.keyEpoch, envelope, subject] as const),
    confirmed === undefined ? 0 : 1,
  ])
  return verifyLabelled(reader, labels.statement, claim, signature)
}

const readersOf = ({ readers }: KeysetEntry): Uint8Array[] => [...readers.values()].map((member) => member.signingKey)

/** Applies a command that {@link acceptsRewrap} accepts. */
export function applyRewrap(
  state: Transaction,
  registry: Registry,
  asked: Rewrap,
  { head, bodies, leaf }: { readonly head: CommandHead; readonly bodies: CommandBodies; readonly leaf: number },
): Verdict {
  // Versions in their grace period are accepted for other commands.
  if (registry.activeEpoch(head.keyset) !== head.keyEpoch) return verdicts.epoch
  const found = storedEnvelopeOf(state, asked.envelope)
  // A rewrap is never rewrapped itself: the next rewrap names the envelope again.
  if (found === undefined || found.madeBy !== undefined || found.erased !== undefined) return verdicts.envelope
  if (!equalBytes(found.envelope.keyset, head.keyset)) return verdicts.envelope
  return asked.confirmed === undefined
    ? add(state, asked, found, { id: labelledHash(labels.envelopeId, head.args!), wraps: bodies.wraps, leaf })
    : confirm(state, registry.keyset(head.keyset)!, asked, found)
}

/** Adds a rewrap. It replaces an unconfirmed one. */
function add(
  state: Transaction,
  { envelope, reader }: Rewrap,
  found: StoredEnvelope,
  // A replay from a trail has no wraps. They decide no verdict.
  { id, wraps = new Uint8Array(0), leaf }: { id: Uint8Array; wraps: Uint8Array | undefined; leaf: number },
): Verdict {
  if (storedEnvelopeOf(state, id) !== undefined) return verdicts.envelope
  if (found.offered !== undefined) state.delete(stateKeys.envelope(found.offered))
  state.put(
    stateKeys.envelope(id),
    encode(storedEnvelope, { envelope: found.envelope, wraps, leaf, madeBy: reader.slice() }),
  )
  state.put(stateKeys.envelope(envelope), encode(storedEnvelope, { ...found, offered: id }))
  return verdicts.applied
}

function confirm(
  state: Transaction,
  keyset: KeysetEntry,
  { envelope, reader, confirmed }: Rewrap,
  { offered, rewrapped, ...found }: StoredEnvelope,
): Verdict {
  if (offered === undefined || !equalBytes(offered, confirmed!)) return verdicts.envelope
  const isOwn = equalBytes(storedEnvelopeOf(state, offered)!.madeBy!, reader)
  if (isOwn && keyset.readers.size > 1) return verdicts.envelope
  if (rewrapped !== undefined) state.delete(stateKeys.envelope(rewrapped))
  state.put(
    stateKeys.envelope(envelope),
    encode(storedEnvelope, { ...found, wraps: new Uint8Array(0), rewrapped: offered }),
  )
  return verdicts.applied
}

/** An envelope with the wraps that readers get: its own, or those of a rewrap. */
export function readableEnvelope(state: Readable, id: Uint8Array): StoredEnvelope | undefined {
  const found = storedEnvelopeOf(state, id)
  return found?.rewrapped === undefined ? found : { ...found, wraps: storedEnvelopeOf(state, found.rewrapped)!.wraps }
}

/** An envelope in the listing from which readers choose the envelopes to rewrap. */
export interface ListedEnvelope {
  readonly id: Uint8Array
  readonly envelope: StoredEnvelope['envelope']
  readonly wraps: Uint8Array
  /** A rewrap that waits for confirmation. */
  readonly offered: { readonly id: Uint8Array; readonly madeBy: Uint8Array; readonly wraps: Uint8Array } | undefined
}

/** Envelopes in order of id, without those of erased subjects. @throws RefusedError `ERR_GROUP_ENDED`. */
export async function* listEnvelopes(
  { state, log }: Pick<PlanContext, 'state' | 'log'>,
  after: Uint8Array,
): AsyncGenerator<ListedEnvelope> {
  checkServes(log)
  const { envelopes: prefix } = statePrefixes
  for await (const [key] of state.iterate(prefix, concatBytes(prefix, after))) {
    const id = key.slice(prefix.length)
    // Read again, so that the record matches the rewraps that it names.
    const found = readableEnvelope(state, id)
    if (found === undefined || found.madeBy !== undefined || found.erased !== undefined) continue
    const rewrap = found.offered && storedEnvelopeOf(state, found.offered)
    yield {
      id,
      envelope: found.envelope,
      wraps: found.wraps,
      offered: rewrap && { id: found.offered!, madeBy: rewrap.madeBy!, wraps: rewrap.wraps },
    }
  }
}
