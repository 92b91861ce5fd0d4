/**
 * The idempotency keys of imported files (docs/internals/design.md "Idempotency keys"). Each is derived from a signing key, so that
 * other writers cannot test guesses of the file.
 *
 * Invariant: a file gets keys only if this process can derive every key that its client's line may have given it in the last eight days.
 */
import { CipherlogError, decode, emptyBytes, equalBytes, errorCode, PolicyError, toHex } from '@cipherlog/core'
import { privateContentHash } from '@cipherlog/crypto/seal'
import { commandArguments } from '@cipherlog/format'
import { claimsSince, idempotencyKeyMs } from '@cipherlog/registry'
import type { Deadline } from '../model/deadline.ts'
import { latestTimeOf } from '../trust/key-ages.ts'
import { requireRules } from '../trust/namespaces.ts'
import type { Done } from '../write/done.ts'
import { knownCommand } from '../write/first-command.ts'
import { argumentsWith } from '../write/idempotency-key.ts'
import { claimedFor, claimFor } from '../write/key-claims.ts'
import type { Writer } from '../write/writer.ts'
import type { Contribution } from './cell-names.ts'

/**
 * @param digest - the hash of the file's bytes.
 * @param target - where it goes within its namespace.
 * @returns the key for new commands, and then those that the client's recent signing keys have given the file.
 * @throws PolicyError `ERR_POLICY_OTHER_SECRET` if a signing key that is not here may have imported it.
 */
export async function keysOfFile(writer: Writer, digest: Uint8Array, target: string): Promise<[string, ...string[]]> {
  const { view, clock, client, contentSecrets } = writer
  const { registry, batchRecord, checkpoint } = await view.refresh()
  const now = Math.max(batchRecord.logTime, checkpoint.cosignedAtSeconds * 1000)
  // A group accepts a key until it has synced the event that ends it.
  const lastsMs = idempotencyKeyMs + (registry.groups?.registryAgeMsMax ?? 0)
  const keyOf = (secret: Uint8Array): string => toHex(privateContentHash(secret, target, digest))
  const keys = new Set([keyOf(contentSecrets.current())])
  for (const { id, publicKey, earlierKeys = [], revoked } of registry.lineOf(client)) {
    for (const key of [publicKey, ...earlierKeys]) {
      const end = registry.endOfClientKey(key) ?? revoked?.number
      const log = { view, replicas: writer.done.replicas, clock }
      if (end !== undefined && now - (await latestTimeOf(log, end)) >= lastsMs) continue
      const secret = equalBytes(id, client) ? contentSecrets.of(key) : undefined
      if (secret === undefined) {
        throw new PolicyError(
          'ERR_POLICY_OTHER_SECRET',
          'Nothing was added. Another secret or key of this client was valid in the last eight days, and this one cannot tell which files that one has imported. If this file is new, give --idempotency-key.',
          { details: { client: id } },
        )
      }
      keys.add(keyOf(secret))
    }
  }
  return [...keys] as [string, ...string[]]
}

/** The equal contribution under an idempotency key. @throws RejectedError if the key belongs to another one. */
export async function addedUnder(
  writer: Writer,
  key: string,
  { place, name, content }: Pick<Contribution, 'place' | 'name' | 'content'>,
  deadline?: Deadline,
): Promise<Done | undefined> {
  await writer.contexts.of(place, deadline)
  // Any stored key will do, because every group of the namespace is asked.
  const target = { ...place, key: writer.names.keyOf(place.namespace, name), hides: { name } }
  const keyed = await argumentsWith(key, { ...target, content: content! }, writer)
  const write = { client: writer.client, target, keyed, askFirst: true, isRefused: true, deadline }
  return (await knownCommand(writer.done, write))?.done
}

/**
 * The name of the import of a counter's file: the one that an earlier import has used, or else a new one.
 * @param keysUnder - the idempotency keys that the file's records have under a name, in groups.
 * @throws as {@link keysOfFile}.
 */
export async function nameOfImport(
  writer: Writer,
  namespace: string,
  digest: Uint8Array,
  keysUnder: (name: string) => AsyncIterable<readonly string[]>,
): Promise<string> {
  const any = { place: { namespace, machine: 'counter', op: 'add' }, name: '', content: emptyBytes } as const
  const isUsed = (key: string): Promise<boolean> =>
    addedUnder(writer, key, any).then(
      (done) => done !== undefined,
      (error: unknown) => errorCode(error) === 'ERR_REJECTED_REPEATED' || Promise.reject(error as Error),
    )
  const [current, ...former] = await keysOfFile(writer, digest, '')
  for (const name of former) {
    for await (const keys of keysUnder(name)) {
      for (let i = 0; i < keys.length; i += lookupsMax)
        if ((await Promise.all(keys.slice(i, i + lookupsMax).map(isUsed))).includes(true)) return name
    }
  }
  return current
}

const lookupsMax = 32

/** An import into a counter under a name that its user has chosen. */
export interface NamedImport {
  readonly name: string
  /** A hash of all its records. */
  readonly content: string
  /** It continues an unfinished import behind the records that were added, so the rest may have been corrected. */
  readonly continues: boolean
}

/**
 * Binds the name of an import to its content. The keys of its records cannot do that, because other content gives them other keys.
 * @returns the function to call when all records are added. After that, nothing continues the import.
 * @throws CipherlogError `ERR_REJECTED_REPEATED` if the name belongs to other content.
 */
export async function beginImport(
  writer: Writer,
  namespace: string,
  { name, content, continues }: NamedImport,
): Promise<() => Promise<void>> {
  const place = { namespace, machine: 'counter', op: 'add' } as const
  await requireRules(writer.view, claimsSince, 'imports into a counter with --idempotency-key')
  await writer.contexts.of(place, undefined)
  const blinded = async (text: string): Promise<Uint8Array> => {
    const { args } = await argumentsWith(`${name}\0${text}`, { ...place, content: emptyBytes }, writer)
    return decode(commandArguments, args).idempotencyKey!.key
  }
  const [begun, ended, own] = await Promise.all([blinded('begun'), blinded('ended'), blinded(content)])
  const completed = await claimedFor(writer, place, ended)
  const first = completed ?? (await claimFor(writer, place, begun, own))
  if (!equalBytes(first ?? emptyBytes, own) && (completed !== undefined || !continues)) {
    throw new CipherlogError(
      'ERR_REJECTED_REPEATED',
      'This --idempotency-key was already used for other records, for another order of them, or with other options. Nothing was added now, and the earlier amounts stay. To correct them, import the differences under a new key. To finish an interrupted import, repeat it with its own input, or give the --from-record that its error has named.',
    )
  }
  return async () => void (completed ?? (await claimFor(writer, place, ended, own)))
}
