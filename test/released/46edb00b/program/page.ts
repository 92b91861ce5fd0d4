/** A page of an application. The program calls its functions as `application.NAME`. */
import { Cipherlog, decodeTrustPolicy, openBrowserStore } from 'cipherlog'
import { acceptInvitation, requestToJoin } from 'cipherlog/operator'
import type { Database } from './expected.ts'

const hex = (bytes: Uint8Array): string => Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('')
const bytesOf = (text: string): Uint8Array => Uint8Array.from(text.match(/../g) ?? [], (pair) => parseInt(pair, 16))
const settled = <T>(request: IDBRequest<T>): Promise<T> =>
  new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result)
    request.onerror = () => reject(request.error)
  })

async function open() {
  const trustPolicy = decodeTrustPolicy(await (await fetch('/trust-policy.cbor')).bytes())
  return { trustPolicy, ...(await openBrowserStore(trustPolicy)) }
}

const application = {
  async request(): Promise<string> {
    const { keyring, trustPolicy } = await open()
    return requestToJoin(keyring, trustPolicy.cluster)
  },

  async accept(invitation: string): Promise<void> {
    const { keyring } = await open()
    await acceptInvitation(keyring, invitation)
    await keyring.save()
  },

  /** Reads the note, and replaces it. */
  async visit(endpoints: string[], note: string) {
    const log = await Cipherlog.connect({ endpoints, readMsMax: 60_000, ...(await open()) })
    const before = await log.kv('notes').get('greeting')
    const done = await log.kv('notes').put('greeting', note)
    await done.receipt()
    await log.close()
    return {
      client: hex(log.identity!.client),
      before: before && { value: before.value, position: before.position },
      position: done.position,
    }
  },

  async dump(): Promise<Database[]> {
    const all: Database[] = []
    for (const { name, version } of await indexedDB.databases()) {
      const database = await settled(indexedDB.open(name!))
      const stores: Database['stores'] = {}
      for (const table of Array.from(database.objectStoreNames)) {
        const store = database.transaction(table).objectStore(table)
        const [keys, values] = await Promise.all([settled(store.getAllKeys()), settled(store.getAll())])
        stores[table] = Object.fromEntries(keys.map((key, i) => [String(key), hex(values[i])]))
      }
      database.close()
      all.push({ name: name!, version: version!, stores })
    }
    return all
  },

  async load(databases: Database[]): Promise<void> {
    for (const { name, version, stores } of databases) {
      const opening = indexedDB.open(name, version)
      opening.onupgradeneeded = () => {
        for (const [table, records] of Object.entries(stores)) {
          const store = opening.result.createObjectStore(table)
          for (const [key, value] of Object.entries(records)) store.put(bytesOf(value), key)
        }
      }
      ;(await settled(opening)).close()
    }
  },
}

export type Application = typeof application
Object.assign(globalThis, { application })
