/** The thread of the auditor: it verifies while the page stays usable. */
import { besideByWebCrypto } from '@cipherlog/crypto/signature'
import { createMclVerifier } from '@cipherlog/proof/mcl'
import { Auditor, errorParts } from './auditor.ts'
import type { Answer, Question } from './thread-api.ts'

const post = (answer: Answer): void => self.postMessage(answer)

// A message to the worker itself queues behind pending calls, and costs less than a timer.
const { port1, port2 } = new MessageChannel()
const breathing: (() => void)[] = []
port2.onmessage = () => breathing.shift()?.()

const auditor = new Auditor({
  emit: (event) => post({ event }),
  verifier: createMclVerifier,
  // Web Crypto exists only in a secure context: over TLS, or from this machine.
  signatures: async () => (isSecureContext ? besideByWebCrypto(crypto.subtle) : undefined),
  fetch: (input, init) => fetch(input, init),
  now: () => performance.now(),
  breathe: () =>
    new Promise((resolve) => {
      breathing.push(resolve)
      port1.postMessage(undefined)
    }),
  wait: (ms, signal) =>
    new Promise((resolve) => {
      const timer = setTimeout(resolve, ms)
      signal.addEventListener('abort', () => (clearTimeout(timer), resolve()), { once: true })
    }),
})

self.onmessage = ({ data: { id, name, args } }: MessageEvent<Question>) => {
  const call = auditor[name] as (...args: unknown[]) => unknown
  void (async () => call.apply(auditor, args))().then(
    (value) => post({ id, value }),
    (error: unknown) => post({ id, error: errorParts(error) }),
  )
}
post({ event: { type: 'ready' } })
