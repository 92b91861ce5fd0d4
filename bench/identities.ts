/**
 * Many writers in one process: clients with keys, sessions and content keys of their own, to measure the cost of
 * signatures by many different keys.
 */
import { Cipherlog, Keyring, type Identity } from '@cipherlog/client'
import { systemRandom } from '@cipherlog/core'
import { generateSigningKey } from '@cipherlog/crypto/signature'
import { roles, type Grant, type KeyOperation, type TrustPolicy } from '@cipherlog/format'
import { possessionOf } from '@cipherlog/registry'
import { submitKeyEvents } from './key-events.ts'

/** A first put takes a session opening and an envelope. This many identities do it at a time. */
const openedAtOnce = 64

/** Writers besides `log`'s own, which is the first: `count` handles, all registered and with an open session. */
export class Identities {
  readonly #log: Cipherlog
  readonly #trustPolicy: TrustPolicy
  readonly #namespace: string
  readonly #handles: Cipherlog[]

  constructor(log: Cipherlog, trustPolicy: TrustPolicy, namespace: string) {
    this.#log = log
    this.#trustPolicy = trustPolicy
    this.#namespace = namespace
    this.#handles = [log]
  }

  async take(count: number): Promise<readonly Cipherlog[]> {
    const missing = count - this.#handles.length
    if (missing > 0) {
      const added = (await register(this.#log, this.#namespace, missing)).map((identity) =>
        writeAs(this.#log, this.#trustPolicy, identity),
      )
      for (let i = 0; i < added.length; i += openedAtOnce) {
        const some = added.slice(i, i + openedAtOnce)
        await Promise.all(some.map((handle, n) => handle.kv(this.#namespace).put(`first-${i + n}`, null)))
      }
      this.#handles.push(...added)
    }
    return this.#handles.slice(0, count)
  }
}

async function register(log: Cipherlog, namespace: string, count: number): Promise<Identity[]> {
  const grants: Grant[] = [{ namespaces: '*', operations: ['envelope', 'put'] }]
  const added = Array.from({ length: count }, () => {
    const client = systemRandom.bytes(16)
    const { secretKey, publicKey } = generateSigningKey(systemRandom)
    const possession = possessionOf(secretKey, roles.client, log.cluster)
    const operation: KeyOperation = { type: 'addClient', client, publicKey, possession, grants }
    return { identity: { client, secretKey }, operation }
  })
  const operations = added.map(({ operation }) => operation)
  await submitKeyEvents(log, namespace, operations)
  return added.map(({ identity }) => identity)
}

/**
 * A handle for another identity on the connection and the proven registry of `log`. The SDK has no such call: a process
 * is one writer there. A thousand separate ones would each prove the thousand key events, minutes of work that no
 * log server sees.
 */
function writeAs(log: Cipherlog, trustPolicy: TrustPolicy, identity: Identity): Cipherlog {
  const { cluster, view, replicas, clock } = log
  const keyring = new Keyring(log.keyring.of('nameKey', cluster))
  return Reflect.construct(Cipherlog, [
    { trustPolicy, identity, keyring },
    { view, replicas, clock },
  ]) as Cipherlog
}
