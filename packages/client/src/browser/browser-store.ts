/**
 * A client's keyring and trusted state in IndexedDB, with one database for each cluster.
 *
 * Invariant: tabs create and save the keyring under a Web Lock, so they share one identity and lose none of each other's keys.
 */
import { CipherlogError, equalBytes, systemRandom, toHex } from '@cipherlog/core'
import type { TrustPolicy } from '@cipherlog/format'
import { checkArgument } from '@cipherlog/value/arguments'
import { Keyring, readerOf } from '../keys/keyring.ts'
import type { ClientMemory } from '../trust/trusted-state.ts'

const table = 'records'
const keyringKey = 'keyring'

/** The options of `Cipherlog.connect` that a browser keeps between visits. */
export interface BrowserStore {
  readonly keyring: Keyring
  readonly memory: ClientMemory
}

/**
 * Opens the keys and the trusted state that this browser has for a cluster. The first call creates the keys of a client,
 * which can write once an operator has accepted its `requestToJoin`. The keys are not encrypted, and every script of the
 * page's origin can read them.
 * @param name - separates several clients of one cluster, such as the accounts of an application.
 * @throws CipherlogError `ERR_UNSUPPORTED_RUNTIME` without IndexedDB or Web Locks; `ERR_BROWSER_STORE`.
 */
export async function openBrowserStore(trustPolicy: TrustPolicy, name = 'default'): Promise<BrowserStore> {
  checkArgument('the trust policy', trustPolicy, 'object')
  checkArgument('the cluster of the trust policy', trustPolicy.cluster, 'Uint8Array')
  checkArgument('the name of the store', name, 'string')
  if (globalThis.indexedDB === undefined || globalThis.navigator?.locks === undefined) {
    throw new CipherlogError(
      'ERR_UNSUPPORTED_RUNTIME',
      'openBrowserStore() needs IndexedDB and Web Locks; call it in a page that is served by HTTPS or from localhost.',
    )
  }
  const { cluster } = trustPolicy
  const database = `cipherlog/${toHex(cluster)}/${name}`
  const read = (key: string) =>
    transact(database, 'readonly', (store) => store.get(key) as IDBRequest<Uint8Array | undefined>)
  const write = async (key: string, bytes: Uint8Array): Promise<void> => {
    // A view would be stored with its whole buffer.
    await transact(database, 'readwrite', (store) => store.put(bytes.slice(), key))
  }
  const lock = <T>(purpose: string, work: () => Promise<T>): Promise<T> =>
    navigator.locks.request(`${database}/${purpose}`, work) as Promise<T>

  let known = await lock('save', async () => {
    const stored = await read(keyringKey)
    if (stored !== undefined) return stored
    const created = newKeyring(cluster).toBytes()
    await write(keyringKey, created)
    return created
  })
  const save = async (content: Uint8Array): Promise<void> => {
    await write(keyringKey, content)
    known = content
  }
  const load = async (): Promise<Uint8Array | undefined> => {
    const stored = await read(keyringKey)
    return stored === undefined || equalBytes(stored, known) ? undefined : (known = stored)
  }
  return {
    keyring: Keyring.fromBytes(known, save, load, undefined, lock),
    memory: { load: (origin) => read(`memory ${origin}`), save: (origin, bytes) => write(`memory ${origin}`, bytes) },
  }
}

/** Has all keys that a request to join names, so that two tabs make the same request. */
function newKeyring(cluster: Uint8Array): Keyring {
  const keyring = new Keyring()
  keyring.add({ type: 'client', cluster, client: systemRandom.bytes(16), secretKey: keyring.newSigningKey() })
  readerOf(keyring, cluster, systemRandom)
  return keyring
}

/** Resolves once the transaction is on disk. No connection stays open, because it would block the deletion of the database. */
async function transact<T>(
  name: string,
  mode: IDBTransactionMode,
  ask: (store: IDBObjectStore) => IDBRequest<T>,
): Promise<T> {
  let database: IDBDatabase | undefined
  try {
    database = await new Promise<IDBDatabase>((resolve, reject) => {
      const opening = indexedDB.open(name, 1)
      opening.addEventListener('upgradeneeded', () => opening.result.createObjectStore(table))
      opening.addEventListener('success', () => resolve(opening.result))
      opening.addEventListener('error', () => reject(opening.error!))
    })
    const transaction = database.transaction(table, mode, { durability: 'strict' })
    const request = ask(transaction.objectStore(table))
    return await new Promise<T>((resolve, reject) => {
      transaction.addEventListener('complete', () => resolve(request.result))
      transaction.addEventListener('abort', () => reject(transaction.error!))
    })
  } catch (cause) {
    const message = `IndexedDB has failed (${String(cause)}); allow this site to store data, and check the free disk space.`
    throw new CipherlogError('ERR_BROWSER_STORE', message, { cause })
  } finally {
    database?.close()
  }
}
