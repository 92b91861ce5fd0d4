import { generateKeyPairSync } from 'node:crypto'
import { Registry as Metrics } from 'prom-client'
import { expect, test } from 'vitest'
import { selfSignedCertificate } from '../net/certificate.ts'
import { Expiries } from './expiries.ts'

const day = 86_400_000
const now = Date.UTC(2026, 11, 1)

function testExpiries(clients: readonly object[] = [], keysets: readonly object[] = []) {
  const clock = { ms: 0, now: () => now + clock.ms, monotonic: () => clock.ms }
  const registry = () => ({ clients: () => clients as never, keysets: () => keysets as never })
  const expiries = new Expiries({ selfId: 'a1', clock, registry })
  const certificate = (days: number) => {
    const { privateKey } = generateKeyPairSync('ed25519')
    const notBefore = new Date(now - 100 * day)
    const content = { commonName: 'a', hosts: ['a.test'], notBefore, notAfter: new Date(now + days * day) }
    expiries.certificates([{ certificate: selfSignedCertificate(privateKey, content), privateKey: '' }], false)
  }
  return { clock, expiries, certificate }
}

test('a certificate that expires within two weeks is a finding, and a critical one once it has expired', () => {
  const { expiries, certificate } = testExpiries()
  certificate(15)
  expect(expiries.problems()).toEqual([])
  certificate(13)
  expect(expiries.problems()).toMatchObject([
    {
      code: 'certificate-ends',
      severity: 'warning',
      says: "the certificate of this replica's API expires on 2026-12-14",
    },
  ])
  certificate(-1)
  expect(expiries.problems()).toMatchObject([
    { severity: 'critical', says: expect.stringContaining('expired on') as string },
  ])
})

test('grants that expire within a week give one finding, and expired or revoked grants give none', () => {
  const client = (n: number, days: number | undefined, more: object = {}) => ({
    id: new Uint8Array(16).fill(n),
    grants: [{}, { notAfter: days === undefined ? undefined : now + days * day }],
    ...more,
  })
  const { expiries } = testExpiries([
    client(1, 6),
    client(2, 3, { label: 'ada' }),
    client(3, 2, { revoked: {} }),
    client(4, -2),
    client(5, undefined),
    client(6, 300),
  ])
  expect(expiries.problems()).toMatchObject([
    {
      code: 'grant-ends',
      says: 'a grant of client 02020202020202020202020202020202 (ada) expires on 2026-12-04, and those of 1 other clients within a week',
    },
  ])
})

test('metrics show the next expiry of each kind', async () => {
  const rules = { rotateAfterMs: 90 * day, endAfterMs: 30 * day, setBy: 3, since: now }
  const active = { keyEpoch: 1, activatedBy: 2, activatedAt: now }
  const { expiries, certificate } = testExpiries(
    [{ id: new Uint8Array(16), grants: [{ notAfter: now + day }] }],
    [
      { id: new Uint8Array(16), rules, versions: new Map([[1, active]]) },
      { id: new Uint8Array(16), versions: new Map() },
    ],
  )
  certificate(400)
  const metrics = new Metrics()
  expiries.observe(metrics)
  const text = await metrics.metrics()
  const at = (what: string) => Number(text.match(new RegExp(`{what="${what}"} (\\S+)`))?.[1]) * 1000 - now
  expect(['certificate', 'grant', 'key-due', 'key'].map((what) => at(what) / day)).toEqual([400, 1, 90, 120])
})
