import { bigintToBytes, concatBytes, encode, utf8 } from '@cipherlog/core'
import { bn254ScalarOrder } from '@cipherlog/crypto/hash'
import { commandArguments, suites, verdicts, type Circuit, type KeyOperation } from '@cipherlog/format'
import { decodeVerificationKey, encodeProof, verifyGroth16Noble } from '@cipherlog/proof'
import { createWorkerVerifier } from '@cipherlog/proof/worker'
import { createTrapdoorKey } from '@cipherlog/proof/trapdoor'
import { FixtureCluster, keyEvent, namespace, Writer, type Command } from '@cipherlog/testkit/paper-cluster'
import { opaque } from '@cipherlog/testkit/paper-keys'
import { risingCircuit } from '@cipherlog/testkit/rising-rule'
import { bn254 } from '@noble/curves/bn254.js'
import { afterAll, describe, expect, test } from 'vitest'
import { LedgerDriver } from '../../../../packages/machine/src/fixtures/ledger-driver.fixture.ts'
import { endOf, newReplicas } from '../../../../packages/machine/src/fixtures/restored.fixture.ts'
import { commitmentOf, ledgerWithRule } from '../../../../packages/machine/src/fixtures/rules.fixture.ts'

const { applied, changed, command: badCommand, nameKey, proof: badProof } = verdicts
const verifier = await createWorkerVerifier({ threads: 1 })
afterAll(() => verifier.close())
const keyOf = (name: string) => opaque(`key ${name}`, 33)

/** Applies a bundle with the answers of the real verifier. */
async function verified(driver: LedgerDriver, writer: Writer, ...commands: Command[]): Promise<readonly number[]> {
  const proposal = writer.bundle(commands)
  const plan = driver.ledger.plan(proposal, { logIndex: driver.nextIndex, logTime: driver.now })
  const answers = plan.outcome === 'accepted' ? await verifier.verify(plan.proofs) : []
  return driver.apply(proposal, () => [...answers])
}

async function started() {
  const parts = await ledgerWithRule()
  return { ...parts, apply: (...commands: Command[]) => verified(parts.driver, parts.alice, ...commands) }
}

describe('a namespace with a rule', () => {
  test('applies a chain of proven puts, and only the first of two puts that start from the same commitment', async () => {
    const { apply, put } = await started()
    expect(await apply(put('a', undefined, 'v1'), put('a', 'v1', 'v2'))).toEqual([applied, applied])
    expect(await apply(put('a', 'v2', 'v3'), put('a', 'v2', 'other'))).toEqual([applied, changed])
    const late = [put('a', undefined, 'anew'), put('a', 'v1', 'back'), put('b', 'v3', 'moved')]
    expect(await apply(...late)).toEqual([changed, changed, changed])
  })

  test('rejects a proof that was made for another signal, name, namespace or client', async () => {
    const { cluster, driver, alice, apply, put } = await started()
    const { head, bodies } = put('a', 'v1', 'v2')
    const argsOf = (from: string | undefined, to: string) =>
      encode(commandArguments, {
        transition: { commitment: commitmentOf(to), previous: from ? commitmentOf(from) : undefined },
      })
    const others = [
      { args: argsOf('v1', 'v3') },
      { args: argsOf('v0', 'v2') },
      { args: argsOf(undefined, 'v2') },
      { key: keyOf('b') },
      { namespace: 'stock-2' },
      { commandId: new Uint8Array(16) },
    ]
    for (const other of others) expect(await apply({ head: { ...head, ...other }, bodies })).toEqual([badProof])

    await driver.apply(keyEvent(cluster.event(cluster.addClient('eve', [{ namespaces: '*', operations: ['put'] }]))))
    const eve = new Writer(cluster, 'eve')
    await driver.apply(eve.open())
    expect(await verified(driver, eve, { head, bodies })).toEqual([badProof])

    const limit = { ...namespace('stock-3', 'kv', suites.hpkeXwing, 'records'), circuit: 'rising', parameter: 51 }
    await driver.apply(keyEvent(cluster.event(limit)))
    expect(await apply(put('a', undefined, 'v1', { head: { namespace: 'stock-3' } }))).toEqual([badProof])
    expect(await verified(driver, alice, put('a', undefined, 'v1'), { head, bodies })).toEqual([applied, applied])
  })

  test('rejects a command of any other form without calling the verifier', async () => {
    const { driver, alice, envelope, put } = await started()
    const [order, commitment] = [bigintToBytes(bn254ScalarOrder, 32), commitmentOf('v1')]
    const { head, bodies } = put('a', undefined, 'v1')
    const wrong: Record<string, Command> = {
      'a commitment at the order': put('a', undefined, 'v1', { args: { transition: { commitment: order } } }),
      'a previous at the order': put('a', 'v0', 'v1', { args: { transition: { commitment, previous: order } } }),
      'an expiry': put('a', undefined, 'v1', { args: { expiry: { type: 'after', ms: 1000 } } }),
      'no transition': put('a', undefined, 'v1', { head: { args: undefined } }),
      'no circuit': put('a', undefined, 'v1', { head: { circuit: undefined } }),
      'another circuit': put('a', undefined, 'v1', { head: { circuit: 'sealed-amount-32' } }),
      'no proof': alice.command(head, { ciphertext: bodies.ciphertext }),
      'a longer proof': alice.command(head, { ...bodies, proof: new Uint8Array(129) }),
      'an ordinary put': alice.put('a', envelope.id, { namespace: 'stock' }),
      'a deletion with a proof': put('a', undefined, 'v1', { head: { op: 'delete', args: undefined } }),
      'a deletion with a transition': alice.put('a', envelope.id, {
        namespace: 'stock',
        op: 'delete',
        args: head.args,
      }),
      'a proof where there is no rule': put('a', undefined, 'v1', { head: { namespace: 'orders' } }),
      'a transition where there is no rule': alice.put('a', envelope.id, { args: head.args }),
      'an amount under the circuit': alice.put('a', envelope.id, { circuit: 'rising', suite: suites.elgamalBjj }),
    }
    for (const [what, command] of Object.entries(wrong)) {
      const decided = await driver.apply(alice.bundle([command]), (proofs) => (expect(proofs, what).toEqual([]), []))
      expect(decided, what).toEqual([badCommand])
    }
  })

  test('keeps the commitment of an erased value, and lets a name start over only after a deletion', async () => {
    const { driver, alice, apply, put, remove, erase } = await started()
    const ofAda = alice.envelope({ subject: 'ada' })
    await apply(ofAda, put('a', undefined, 'a1'), put('b', undefined, 'b1', { head: { envelope: ofAda.id } }))
    const ofSubject = erase({ args: encode(commandArguments, { subject: utf8('ada') }) })
    expect(await apply(erase({ key: keyOf('a') }), erase({ key: keyOf('new') }), ofSubject)).toEqual([0, 0, 0])
    const listed = driver.ledger.reads.values('stock', { prefix: new Uint8Array(0), after: new Uint8Array(0) })
    expect((await listed.next()).done).toBe(true)
    const anew = () => ['a', 'b', 'new'].map((name) => put(name, undefined, 'again'))
    expect(await apply(...anew())).toEqual([changed, changed, applied])
    expect(await apply(remove('a'), remove('b'), ...anew())).toEqual([applied, applied, applied, applied, changed])
  })

  test('keeps the commitment of a value that a restore erases', async () => {
    const { cluster, driver, apply, put } = await started()
    await apply(put('a', undefined, 'v1'))
    await driver.mark()
    const erasures = { names: [['stock', keyOf('a')] as [string, Uint8Array]], subjects: [] }
    const next = await driver.restored(cluster.groupStart(driver.ledger, endOf(driver), newReplicas, { erasures }))
    const alice = new Writer(cluster, 'alice', next.ledger)
    await next.apply(alice.open({ seen: endOf(next), number: 2 }))
    expect(await verified(next, alice, put('a', undefined, 'anew'), put('a', 'v1', 'v2'))).toEqual([changed, applied])
  })

  test('keeps using its first name key after a replacement', async () => {
    const { cluster, driver, apply, put } = await started()
    const under = (version: number) => ({ head: { key: concatBytes(Uint8Array.of(version), opaque('a', 32)) } })
    await apply(put('a', undefined, 'v1', under(1)))
    const check = concatBytes(Uint8Array.of(2), new Uint8Array(32))
    await driver.apply(keyEvent(cluster.event({ type: 'replaceNameKey', version: 2, check, shares: [] })))
    expect(await apply(put('a', undefined, 'anew', under(2)), put('a', 'v1', 'v2', under(1)))).toEqual([
      nameKey,
      applied,
    ])
  })
})

describe('registration', () => {
  const { verificationKey: good } = risingCircuit
  const refusal = async (rulesVersion: number, ...operations: KeyOperation[]) => {
    const cluster = await FixtureCluster.build({ rulesVersion })
    const driver = await LedgerDriver.start(cluster)
    for (const operation of operations) {
      const outcome = await driver.commit(keyEvent(cluster.event(operation)))
      if (outcome.outcome === 'refused') return `${outcome.error.code}: ${outcome.error.message}`
    }
    return 'accepted'
  }
  const register = (changes: Partial<Circuit> = {}, rulesVersion = 4): KeyOperation => ({
    type: 'setRules',
    rulesVersion,
    circuits: [{ ...risingCircuit, ...changes }],
  })
  const changedKey = (at: number, bytes: Uint8Array) => {
    const key = good.slice()
    key.set(bytes, at)
    return key
  }
  const [beta, gamma, delta] = [32, 96, 160]
  const pointAt = (at: number) => good.slice(at, at + 64)
  const negated = (point: Uint8Array) => point.with(0, point[0]! ^ 0x40)

  test.each<[string, Uint8Array, string]>([
    ['gamma as delta', changedKey(delta, pointAt(gamma)), 'forge'],
    ['the negative of gamma as delta', changedKey(delta, negated(pointAt(gamma))), 'forge'],
    ['gamma as beta', changedKey(beta, pointAt(gamma)), 'forge'],
    ['one signal', createTrapdoorKey(utf8('one')).verificationKey, '1 public signals'],
    ['five signals', createTrapdoorKey(utf8('five'), 5).verificationKey, '5 public signals'],
    ['a byte more', concatBytes(good, new Uint8Array(1)), 'not 385'],
    ['the point at infinity', changedKey(224, new Uint8Array(32)), 'infinity'],
    ['a coordinate outside the field', changedKey(0, new Uint8Array(32).fill(0xff)), 'not below'],
    ['a point outside the group', changedKey(delta + 63, Uint8Array.of(good[delta + 63]! ^ 1)), 'delta is'],
  ])('refuses a verification key with %s', async (_, verificationKey, says) => {
    expect(await refusal(4, register({ verificationKey }))).toMatch(new RegExp(`^ERR_REGISTRY_CIRCUIT: .*${says}`))
  })

  test('must refuse gamma equal to delta, because such a key lets anybody forge a proof', () => {
    const key = changedKey(delta, pointAt(gamma))
    const { alpha, beta: b, ic } = decodeVerificationKey(key)
    const sum = ic.map((point) => bn254.G1.Point.fromAffine(point)).reduce((all, point) => all.add(point))
    const forged = encodeProof({ a: alpha, b, c: sum.negate().toAffine() })
    expect(verifyGroth16Noble(key, new Array<Uint8Array>(4).fill(bigintToBytes(1n, 32)), forged)).toBe(true)
  })

  test('needs rules 4, a free id, and a kv namespace', async () => {
    const kv = { ...namespace('stock', 'kv', suites.hpkeXwing, 'records'), circuit: 'rising' }
    const counter = { ...namespace('sums', 'counter', suites.elgamalBjj, 'amounts'), circuit: 'rising' }
    expect(await refusal(3, register({}, 3))).toMatch(/^ERR_REGISTRY_RULES: .*cluster rules 4/)
    expect(await refusal(3, kv)).toMatch(/^ERR_REGISTRY_NAMESPACE: .*cluster rules 4/)
    expect(await refusal(3, register(), kv)).toBe('accepted')
    for (const id of ['range-32', 'sealed-amount-16']) expect(await refusal(4, register({ id }))).toMatch(/reserved/)
    expect(await refusal(4, kv)).toMatch(/^ERR_REGISTRY_UNKNOWN/)
    for (const wrong of [
      counter,
      { ...kv, machine: 'log' },
      { ...kv, circuit: 'sealed-amount-32' },
      { ...kv, circuit: undefined, parameter: 1 },
    ]) {
      expect(await refusal(4, register(), wrong)).toMatch(/^ERR_REGISTRY_NAMESPACE/)
    }
  })
})
