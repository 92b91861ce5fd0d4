/**
 * Replaces the secret of another client, and writes the successor's secret to a file.
 *
 * The successor's keyring stays in the cluster directory until the call is complete. That tells a repeated call from the answer
 * to a second theft, which names the same label, and perhaps the same file.
 */
import type { Cipherlog, Keyring } from '@cipherlog/client'
import { decodeSecret } from '@cipherlog/client/client-secret'
import { readBytes, replaceContent, requireWritable, textOf } from '@cipherlog/common/files'
import { CipherlogError, equalBytes, errorCode, toHex } from '@cipherlog/core'
import { exists } from '@cipherlog/core/files'
import type { Operator, ReplaceClientOptions, ReplacedClient } from '@cipherlog/operator'
import type { ClientEntry } from '@cipherlog/registry'
import { ClientKeyrings, labelsIn } from '../client-keyrings.ts'

export interface SecretReplacement extends Pick<ReplaceClientOptions, 'reason' | 'onProgress'> {
  readonly directory: string
  /** The id of the client, or of the successor that an interrupted call has added. */
  readonly client: Uint8Array
  /** The file for the new secret. Without it, the client gets no successor. */
  readonly out: string | undefined
}

type Replaced = ReplacedClient & { readonly client: Uint8Array }

const successorOf = (client: Uint8Array): string => `after-${toHex(client)}`

/** @throws as {@link Operator.replaceClient}; CipherlogError `ERR_FILE`, after the revocation and the rotations. */
export async function replaceStolenSecret(
  operator: Operator,
  log: Cipherlog,
  {
    directory,
    client: named,
    others,
    out,
    reason,
    onProgress,
  }: SecretReplacement & { readonly others: readonly Uint8Array[] },
): Promise<Replaced> {
  // These are its predecessors. Each loses its keys below, with the rotations for the client itself.
  for (const other of others) await operator.removeClient(other, reason ?? 'stolen', { takeKeys: false })
  const stored = new ClientKeyrings(directory, log)
  // An interrupted routine replacement has left the keys of the client itself there.
  for (const other of others) await stored.remove(successorOf(other))
  const client = (await predecessorOf(stored, log, named)) ?? named
  const isPending = (await labelsIn(directory)).includes(successorOf(client))
  const prepared = await (async () => {
    if (out === undefined && isPending) throw new CipherlogError('ERR_USAGE', 'Give --out again, for the new secret.')
    if (out === undefined) return undefined
    await requireNoOtherContent(out, log, client)
    return stored.findOrCreate(successorOf(client))
  })().catch(async (error: unknown) => {
    // No trouble with a file may keep the thief in.
    const { needsSignatures } = await operator.replaceClient(client, { stolen: true, reason, onProgress })
    if (!(error instanceof CipherlogError) || error.code !== 'ERR_FILE') throw error
    const state = needsSignatures ? 'Submit the request' : 'The client is revoked, but has no new secret'
    const message = `${error.message} ${state}. Repeat the command with another --out.`
    throw new CipherlogError('ERR_FILE', message, { cause: error, details: error.details })
  })
  const replaced = await operator.replaceClient(client, {
    stolen: true,
    reason,
    onProgress,
    successor: prepared,
    onSuccessor: () => handOver(stored, log, { directory, client, out }, prepared!),
  })
  if (!replaced.needsSignatures) await stored.remove(successorOf(client))
  return { client, ...replaced }
}

/** Adds a successor beside the client, so that both secrets work. @throws as {@link Operator.replaceClient}; CipherlogError `ERR_FILE` */
export async function beginReplacement(
  operator: Operator,
  log: Cipherlog,
  replacement: SecretReplacement & { readonly out: string },
): Promise<Replaced> {
  const { directory, client, out } = replacement
  const stored = new ClientKeyrings(directory, log)
  const isPending = (await labelsIn(directory)).includes(successorOf(client))
  const holder = await requireNoOtherContent(out, log, client)
  if (
    !isPending &&
    holder?.revoked === undefined &&
    holder?.replaces !== undefined &&
    equalBytes(holder.replaces, client)
  )
    return { client, successor: holder.id, rotated: [], indexes: [], needsSignatures: false }
  const successor = await stored.findOrCreate(successorOf(client))
  const onSuccessor = () => handOver(stored, log, replacement, successor)
  const replaced = await operator.replaceClient(client, { successor, onSuccessor }).catch(async (error: unknown) => {
    // A refusal has sent nothing, and its keyring must not look like an interrupted call.
    const isRefusal = error instanceof RangeError || refusals.includes(errorCode(error) ?? '')
    if (isRefusal && !isPending) await stored.remove(successorOf(client))
    throw error
  })
  if (!replaced.needsSignatures) await stored.remove(successorOf(client))
  return { client, ...replaced }
}

const refusals = ['ERR_POLICY_RULES', 'ERR_USAGE', 'ERR_REGISTRY_ID_USED', 'ERR_REGISTRY_UNKNOWN']

/** Revokes the older secrets of a client. @throws as {@link Operator.replaceClient}. */
export async function finishReplacement(
  operator: Operator,
  log: Cipherlog,
  { directory, client, reason, onProgress }: SecretReplacement,
): Promise<Replaced> {
  const successor = log.view.current.registry.lineOf(client).findLast(({ revoked }) => revoked === undefined)
  if (successor?.replaces !== undefined && (await labelsIn(directory)).includes(successorOf(successor.replaces))) {
    const message =
      'The new secret was not written completely, so nothing was revoked. Repeat the command with --out first.'
    throw new CipherlogError('ERR_USAGE', message)
  }
  return { client, ...(await operator.replaceClient(client, { finish: true, reason, onProgress })) }
}

async function handOver(
  stored: ClientKeyrings,
  { view }: Cipherlog,
  { directory, client, out }: SecretReplacement,
  successor: Keyring,
): Promise<void> {
  await replaceContent(out!, `${await stored.secretOf(successor)}\n`, 0o600)
  // The programs of a local node find their keys there, for the option `as`.
  const { label } = view.current.registry.client(client)!
  if (label === undefined || !(await labelsIn(directory)).includes(label)) return
  await stored.remove(label)
  const kept = await stored.findOrCreate(label)
  for (const entry of successor.entries) kept.add(entry)
  await kept.save()
}

/** The client whose unfinished replacement has added this one. */
async function predecessorOf(
  stored: ClientKeyrings,
  { view, cluster }: Cipherlog,
  client: Uint8Array,
): Promise<Uint8Array | undefined> {
  for (const { id } of view.current.registry.clients().filter(({ revoked }) => revoked !== undefined)) {
    const successor = (await stored.find(successorOf(id)))?.identity(cluster)?.client
    if (successor !== undefined && equalBytes(successor, client)) return id
  }
  return undefined
}

/** A file may be the only copy of other keys, so only a secret with the client's own label is overwritten. @returns its client. */
async function requireNoOtherContent(
  file: string,
  { view, cluster }: Cipherlog,
  client: Uint8Array,
): Promise<ClientEntry | undefined> {
  if (!(await exists(file))) return requireWritable(file).then(() => undefined)
  const { registry } = view.current
  const bytes = await readBytes(file)
  let cause: unknown
  try {
    const holder = decodeSecret(textOf(bytes, file)).keyring.identity(cluster)?.client
    const entry = holder && registry.client(holder)
    const { label, revoked, eventNumber = 0 } = entry ?? {}
    const stolen = registry.client(client)
    const isOfLine = revoked !== undefined || eventNumber > (stolen?.revoked?.number ?? Infinity)
    if (entry !== undefined && (registry.lineOf(client).includes(entry) || (label === stolen?.label && isOfLine)))
      return entry
  } catch (error) {
    if (errorCode(error) !== 'ERR_SECRET' && errorCode(error) !== 'ERR_FILE') throw error
    cause = error
  }
  throw new CipherlogError('ERR_FILE', `${file} has other content.`, { cause, details: { path: file } })
}
