/**
 * Makes heads and bodies of commands (docs/reference/protocol.md "Command head"): the parts of each operation, and the context to
 * which content and proof are bound.
 */
import { withEncoding, type Random } from '@cipherlog/core'
import { labelledHash, labels, sha256 } from '@cipherlog/crypto/hash'
import { sealValue, type ValueFormat } from '@cipherlog/crypto/seal'
import {
  commandContext,
  suites,
  type BodyRef,
  type CommandBodies,
  type CommandHead,
  type NamespaceDefinition,
} from '@cipherlog/format'
import type { SealedCommand } from '../write/session.ts'

/** The head without the fields that are known only after the content is sealed. */
export type HeadStart = Omit<CommandHead, 'ciphertext' | 'proof' | 'wraps'>

/** The format of new values, which commits to their key. */
export const newValueFormat: ValueFormat = 2

/** The fields of a head that name the target, the keyset and the envelope. */
export function startHead(parts: {
  readonly namespace: NamespaceDefinition
  readonly op: string
  readonly keyEpoch: number
  readonly random: Random
  readonly key?: Uint8Array | undefined
  readonly envelope?: Uint8Array | undefined
  readonly circuit?: string | undefined
  /** Encoded command arguments. */
  readonly args?: Uint8Array | undefined
  readonly valueFormat?: ValueFormat
}): HeadStart {
  const { namespace, op, keyEpoch, random, key, envelope, circuit, args, valueFormat } = parts
  return {
    valueFormat,
    namespace: namespace.name,
    op,
    keyset: namespace.keyset,
    keyEpoch,
    suite: namespace.suite,
    commandId: random.bytes(16),
    key,
    envelope,
    circuit,
    args,
  }
}

/** The context H, 32 bytes, to which the ciphertext and the proof of a command are bound. */
export function contextOf(cluster: Uint8Array, client: Uint8Array, head: HeadStart): Uint8Array {
  const { namespace, op, keyset, keyEpoch, suite, commandId, key, envelope, circuit, args, valueFormat } = head
  const context = {
    valueFormat,
    cluster,
    client,
    namespace,
    op,
    keyset,
    keyEpoch,
    suite,
    commandId,
    key,
    envelope,
    circuit,
    args,
  }
  return withEncoding(commandContext, context, (bytes) => labelledHash(labels.context, bytes))
}

/** A command whose head names the digest of each of its bodies. */
export function withBodies(head: HeadStart, bodies: CommandBodies): SealedCommand {
  return {
    head: {
      ...head,
      ciphertext: refOf(bodies.ciphertext),
      proof: refOf(bodies.proof),
      wraps: refOf(bodies.wraps),
    },
    bodies,
  }
}

/** A command of suite 1: `content` sealed under the envelope's content key. */
export function sealContent(parts: {
  readonly cluster: Uint8Array
  readonly client: Uint8Array
  readonly head: HeadStart
  readonly contentKey: Uint8Array
  readonly content: Uint8Array
  readonly random: Random
}): SealedCommand {
  const { cluster, client, head, contentKey, content, random } = parts
  const context = contextOf(cluster, client, head)
  return withBodies(head, {
    ciphertext: sealValue({ contentKey, context, content, valueFormat: head.valueFormat, random }),
  })
}

/** The command that puts an envelope on the log. */
export function envelopeCommand(parts: {
  /** Any namespace of the keyset in which the client may write envelopes. */
  readonly namespace: string
  readonly keyset: Uint8Array
  readonly keyEpoch: number
  /** Encoded key envelope. */
  readonly fixed: Uint8Array
  /** Encoded wraps. */
  readonly wraps: Uint8Array
  readonly random: Random
}): SealedCommand {
  const { namespace, keyset, keyEpoch, fixed, wraps, random } = parts
  const head: HeadStart = {
    namespace,
    op: 'envelope',
    keyset,
    keyEpoch,
    suite: suites.hpkeXwing,
    commandId: random.bytes(16),
    args: fixed,
  }
  return withBodies(head, { wraps })
}

function refOf(body: Uint8Array | undefined): BodyRef | undefined {
  return body && { sha256: sha256(body), bytes: body.length }
}
