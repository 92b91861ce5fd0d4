/** A client that sends whatever its grants allow. It has the name key, and no key that decrypts. */
import { Keyring, type Cipherlog, type Value } from '@cipherlog/client'
import { decode, encode, toHex } from '@cipherlog/core'
import { commandArguments, verdictName, wraps as wrapsCodec, type Wrap } from '@cipherlog/format'
import { indexDefinitions, type IndexDefinition } from '@cipherlog/format/indexes'
import { FieldIndex } from '../../../packages/client/src/indexes/field-index.ts'
import { Envelopes } from '../../../packages/client/src/keys/envelopes.ts'
import { sealContent, startHead, newValueFormat } from '../../../packages/client/src/keys/seal-command.ts'
import { Kv } from '../../../packages/client/src/values/kv.ts'

const flipped = (bytes: Uint8Array) => bytes.with(0, bytes[0]! ^ 1)

const wrapChanges = {
  flipped: (wrap: Wrap): Wrap => ({ ...wrap, ciphertext: flipped(wrap.ciphertext) }),
  unaddressed: (wrap: Wrap): Wrap => ({ ...wrap, readerKeyId: flipped(wrap.readerKeyId) }),
}
export type WrapChange = keyof typeof wrapChanges

export const changedWraps = (wraps: Uint8Array, how: WrapChange): Uint8Array =>
  encode(wrapsCodec, decode(wrapsCodec, wraps).map(wrapChanges[how]))

export interface Command {
  readonly namespace: string
  readonly partition?: string
  readonly name: string
  /** Default: the stored key of the name. */
  readonly key?: Uint8Array
  readonly op?: 'put' | 'delete' | 'append'
  readonly value?: Value
  readonly wraps?: WrapChange | undefined
}

/** Sends a command under an envelope of its own. It claims to keep the indexes, and writes no entry. */
export async function sendRaw(log: Cipherlog, command: Command): Promise<string> {
  const { namespace, partition, name, op = 'put', value = null } = command
  const { cluster, view, replicas, random } = log
  const { registry } = await view.refresh()
  const { writer } = await Kv.indexesOf(log.kv(namespace.replace(/\.indexes$/, '')))
  const key = command.key ?? writer.names.keyOf(namespace, name, partition)
  const context = await writer.contexts.of({ namespace, machine: op === 'append' ? 'log' : 'kv', op, key })
  const envelopes = new Envelopes({ cluster, view, replicas, random, keyring: new Keyring() })
  const contentKey = await envelopes.forSealing(writer.client, context.namespace, context.active)
  let envelope = contentKey.takeCommand()!
  if (command.wraps !== undefined)
    envelope = log.lowLevel.replaceBodies(envelope, { wraps: changedWraps(envelope.bodies.wraps!, command.wraps) })
  const indexes = registry.indexesOf(namespace)?.eventNumber
  const head = startHead({
    namespace: context.namespace,
    op,
    keyEpoch: context.active.keyEpoch,
    random,
    key,
    envelope: contentKey.envelope,
    args: indexes === undefined ? undefined : encode(commandArguments, { indexes }),
    valueFormat: newValueFormat,
  })
  const content = writer.encode(name, value, partition)
  const sealed = sealContent({ cluster, client: writer.client, head, contentKey: contentKey.key, content, random })
  const [, outcome] = await writer.send([{ command: envelope }, { command: sealed }], {})
  return verdictName(outcome!.verdict)
}

/** Where the definitions of a namespace's indexes are stored. The key event makes that public. */
export async function placeOfDefinitions(log: Cipherlog, namespace: string) {
  const { companion, definitions } = (await log.view.refresh()).registry.indexesOf(namespace)!
  return { namespace: companion, partition: 'definitions', name: toHex(definitions!) }
}

/** A ready index on a field, under a key that the writer knows. */
export function ownIndex(name: string, field: string): IndexDefinition {
  const scan = { since: Number.MAX_SAFE_INTEGER, records: 0, indexed: 0 }
  return {
    id: new Uint8Array(8),
    name,
    fields: [field],
    unique: false,
    ignoreCase: false,
    key: new Uint8Array(32),
    scan,
  }
}

export const encodedDefinitions = (...indexes: IndexDefinition[]) => encode(indexDefinitions, { version: 1, indexes })

/** The guesses whose tokens under this index appear in the public heads of a namespace's entries. */
export async function confirmedGuesses<T extends string | number>(
  log: Cipherlog,
  namespace: string,
  definition: IndexDefinition,
  guesses: readonly T[],
): Promise<T[]> {
  const entry = log.view.current.registry.indexesOf(namespace)!
  const { names } = (await Kv.indexesOf(log.kv(namespace))).reader
  const prefixes = new Set((await storedKeysOf(log, entry.companion)).map((key) => toHex(key.subarray(0, 16))))
  const index = new FieldIndex(definition, entry)
  return guesses.filter((guess) => {
    const [prefix] = names.prefixesOf({ namespace: entry.companion, partition: index.tokenFor({}, guess) })
    return prefixes.has(toHex(prefix!))
  })
}

/** The stored keys in the public heads of a namespace, the oldest first. */
export async function storedKeysOf(log: Cipherlog, namespace: string): Promise<Uint8Array[]> {
  const keys: Uint8Array[] = []
  let cursor: string | undefined
  do {
    const page = await log.read({ namespace, cursor })
    keys.push(...page.entries.flatMap(({ key }) => key ?? []))
    cursor = page.cursor
  } while (cursor !== undefined)
  return keys
}
