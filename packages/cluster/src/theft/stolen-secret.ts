/**
 * Replaces the stolen secret of another client, and writes the successor's secret to a file.
 *
 * The successor's keyring stays in the cluster directory until the replacement is finished. That tells a repeated call from the answer
 * to a second theft, which names the same label, and perhaps the same file.
 */
import type { Cipherlog } from '@cipherlog/client'
import { decodeSecret } from '@cipherlog/client/client-secret'
import type { Operator, ReplaceClientOptions, ReplacedClient } from '@cipherlog/client/operator'
import { exists, readBytes, replaceContent, requireWritable, textOf } from '@cipherlog/common/files'
import { CipherlogError, equalBytes, errorCode, toHex } from '@cipherlog/core'
import { ClientKeyrings, labelsIn } from '../client-keyrings.ts'

export interface StolenSecret extends Pick<ReplaceClientOptions, 'reason' | 'onProgress'> {
  readonly directory: string
  /** The id of the stolen client, or of the successor that an interrupted call has added. */
  readonly client: Uint8Array
  /** The file for the new secret. Without it, the client gets no successor. */
  readonly out: string | undefined
}

const successorOf = (client: Uint8Array): string => `after-${toHex(client)}`

/** @throws as {@link Operator.replaceClient}; CipherlogError `ERR_FILE`, after the revocation and the rotations. */
export async function replaceStolenSecret(
  operator: Operator,
  log: Cipherlog,
  { directory, client: named, out, reason, onProgress }: StolenSecret,
): Promise<ReplacedClient & { readonly client: Uint8Array }> {
  const stored = new ClientKeyrings(directory, log)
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
  const onSuccessor = async (): Promise<void> => {
    await replaceContent(out!, `${await stored.secretOf(prepared!)}\n`, 0o600)
    // The programs of a local node find their keys there, for the option `as`.
    const { label } = log.view.current.registry.client(client)!
    if (label === undefined || !(await labelsIn(directory)).includes(label)) return
    const kept = await stored.findOrCreate(label)
    for (const entry of prepared!.entries) kept.add(entry)
    await kept.save()
  }
  const replaced = await operator.replaceClient(client, {
    stolen: true,
    reason,
    onProgress,
    successor: prepared,
    onSuccessor,
  })
  if (!replaced.needsSignatures) await stored.remove(successorOf(client))
  return { client, ...replaced }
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

/** A file may be the only copy of other keys, so only a secret with the client's own label is overwritten. */
async function requireNoOtherContent(file: string, { view, cluster }: Cipherlog, client: Uint8Array): Promise<void> {
  if (!(await exists(file))) return requireWritable(file)
  const { registry } = view.current
  const bytes = await readBytes(file)
  let cause: unknown
  try {
    const holder = decodeSecret(textOf(bytes, file)).keyring.identity(cluster)?.client
    const { label, revoked, eventNumber = 0 } = (holder && registry.client(holder)) ?? {}
    const stolen = registry.client(client)
    const isOfLine = revoked !== undefined || eventNumber > (stolen?.revoked?.number ?? Infinity)
    if (holder !== undefined && (equalBytes(holder, client) || (label === stolen?.label && isOfLine))) return
  } catch (error) {
    if (errorCode(error) !== 'ERR_SECRET' && errorCode(error) !== 'ERR_FILE') throw error
    cause = error
  }
  throw new CipherlogError('ERR_FILE', `${file} has other content.`, { cause, details: { path: file } })
}
