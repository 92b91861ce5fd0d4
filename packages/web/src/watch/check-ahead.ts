/**
 * Verifies the keys and signatures of a log one by one, and yields in between so that the page stays responsive. Valid
 * ones are cached, so the registry proof, which runs without yielding, is fast afterwards.
 *
 * This only warms the cache. The registry proof reports any failure.
 */
import { CipherlogError, decode, encode } from '@cipherlog/core'
import { labels, sha256 } from '@cipherlog/crypto/hash'
import { checkPublicKey, verifyLabelled } from '@cipherlog/crypto/signature'
import {
  genesis as genesisCodec,
  policyChain as policyChainCodec,
  possessionClaim,
  roles,
  signedGenesis,
} from '@cipherlog/format'
import { changesPolicy, Registry } from '@cipherlog/registry'

/** The approximate time between two yields. One signature may take longer. */
const workingMs = 10

/** Checks the genesis of a policy chain. */
export function checkGenesisAhead(policyChain: Uint8Array): Promise<void> {
  return inSteps(function* () {
    const [bytes, possessions] = decode(signedGenesis, decode(policyChainCodec, policyChain)[0])
    const { operators, recovery, cosigners } = decode(genesisCodec, bytes)
    const cluster = sha256(bytes)
    const keys = new Map<number, readonly Uint8Array[]>([
      [roles.operator, operators.keys],
      [roles.recovery, recovery?.keys.keys ?? []],
      [roles.answer, cosigners.members.map(({ answerKey }) => answerKey)],
    ])
    for (const [role, index, signature] of possessions) {
      const publicKey = keys.get(role)?.[index]
      if (publicKey === undefined) return
      yield verifyLabelled(publicKey, labels.pop, encode(possessionClaim, [cluster, role, publicKey]), signature)
    }
    for (const { tlsKey, logKey, cosignerKey } of cosigners.members) {
      for (const key of [tlsKey, logKey, cosignerKey]) yield checkPublicKey(key)
    }
  })
}

/** @param events - signed, the genesis first. */
export function checkEventsAhead(events: readonly Uint8Array[]): Promise<void> {
  return inSteps(function* () {
    const registry = Registry.fromGenesis(events[0]!)
    for (const signed of events.slice(1)) {
      const checked = registry.checkUnplaced(signed)
      // A change of cosigners or operators needs its place in the policy chain, so the proof checks the rest.
      if (checked.kind === 'duplicate' || changesPolicy(checked.event.operation)) return
      yield registry.applyUnplaced(checked)
    }
  })
}

async function inSteps(steps: () => Iterable<unknown>): Promise<void> {
  let start = performance.now()
  try {
    for (const _step of steps()) {
      if (performance.now() - start < workingMs) continue
      await nextTask()
      start = performance.now()
    }
  } catch (error) {
    if (!(error instanceof CipherlogError)) throw error
  }
}

/** Yields to the event loop. Browsers delay a timer by a second in background tabs. */
function nextTask(): Promise<void> {
  const { port1, port2 } = new MessageChannel()
  return new Promise((resolve) => {
    port2.onmessage = () => {
      port1.close()
      resolve()
    }
    port1.postMessage(undefined)
  })
}
