import {
  encode,
  toBase64,
  ProposalOutcomeUnknownError,
  systemClock,
  systemRandom,
  type TimedClock,
  utf8,
} from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import { encodeCircuitFile } from '@cipherlog/format/own-circuit'
import { trusteesFile } from '@cipherlog/format/trustees'
import { createTrapdoorKey } from '@cipherlog/proof/trapdoor'
import { sha256 } from '@cipherlog/crypto/hash'
import { signKeyEvent } from '@cipherlog/registry'
import { beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { AppendLog } from '../../../../packages/client/src/values/append-log.ts'
import type { CallOptions } from '../../../../packages/client/src/model/deadline.ts'
import { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import type { Connection, Dial } from '../../../../packages/client/src/transport/connection.ts'
import { Counter } from '../../../../packages/client/src/sums/counter.ts'
import type { Done } from '../../../../packages/client/src/write/done.ts'
import { Keyring } from '../../../../packages/client/src/keys/keyring.ts'
import { Kv } from '../../../../packages/client/src/values/kv.ts'
import type { WatchEntry } from '../../../../packages/client/src/watch/log-entry.ts'
import { register, sync } from '../../../../packages/merging/src/index.ts'
import { requestToJoin } from '../../../../packages/operator/src/invitation.ts'
import { Operator } from '../../../../packages/operator/src/operator.ts'
import { makeKeyVersion, memberOf } from '../../../../packages/operator/src/reader-keys.ts'
import { signRequest } from '../../../../packages/operator/src/signing-requests.ts'
import type { CommandOutcomeUnknownError } from '../../../../packages/client/src/write/sent-commands.ts'
import { testGenesis } from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import { testWorld, type TestWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import { Poll } from '../../../../packages/client/src/polls/poll.ts'
import { Statistics } from '../../../../packages/client/src/statistics/statistics.ts'
import { Vector } from '../../../../packages/client/src/sums/vector.ts'

let world: TestWorld
let log: Cipherlog
/** Of a command that was applied. */
let done: Done
let entry: WatchEntry
/** Of a command that was sent and not answered. */
let unknown: CommandOutcomeUnknownError
let operator: Operator
/** Of a keyring that asks to join. */
let request: string
/** A key event that was not sent. */
let signedEvent: Uint8Array
/** Signed by an operator elsewhere, and not sent. */
let signedRequest: string
let isFrozen = false
const pendingKeyset = new Uint8Array(16).fill(7)

const never = () => new Promise<never>(() => undefined)
const stream = () => ({ [Symbol.asyncIterator]: () => ({ next: never }) })

/** A connection whose replica takes calls and answers none while it is frozen, whatever it offers. */
function freezing(connection: Connection): Connection {
  return new Proxy(connection, {
    get(target, name: keyof Connection) {
      if (name === 'close' || name === 'peerKey' || name === 'isOpen' || name === 'line') return target[name]
      const call = target[name]?.bind(target) as ((...args: unknown[]) => unknown) | undefined
      const frozen = name === 'watch' || name === 'readLeaves' ? stream : never
      return (...args: unknown[]) => (isFrozen ? frozen() : call!(...args))
    },
  })
}

const dial: Dial = (...args) => freezing(world.testLog.dial(...args))

const timeoutMs = 10
const statistics = { measures: { ms: { min: 0, max: 1000 } } }

/** While the cluster is frozen, timers beyond `timeoutMs` never fire. So a call that ignores its own limits never ends. */
const clock: TimedClock = {
  now: () => world.testLog.clock.now(),
  monotonic: () => systemClock.monotonic(),
  after: (ms, run) => (isFrozen && ms > timeoutMs ? () => undefined : systemClock.after(ms, run)),
}

/** The cluster is frozen before it could check a proof. */
const prover = { proveSealedAmount: () => Promise.resolve(new Uint8Array(128)), close: () => Promise.resolve() }

beforeAll(async () => {
  const { verificationKey } = createTrapdoorKey(sha256(utf8('calls')))
  const circuit = { id: 'sealed-amount-32', r1cs: sha256(utf8('r1cs')), verificationKey }
  world = await testWorld(await testGenesis({ rulesVersion: 5, circuits: [circuit] }))
  const { operator, keyring } = world
  const [elgamal, bfv] = [suites.elgamalBjj, suites.bfv2048]
  const amounts = (await operator.createKeyset({ suite: elgamal, readers: [keyring] })).keyset
  const vectors = (await operator.createKeyset({ suite: bfv, readers: [keyring] })).keyset
  const vector = { length: 4, maxAbs: 100, maxCount: 100 }
  await operator.createNamespace({
    name: 'usage',
    machine: 'counter',
    suite: elgamal,
    keyset: amounts,
    circuit: circuit.id,
  })
  await operator.createNamespace({ name: 'times', machine: 'vector', suite: bfv, keyset: vectors, vector })
  await operator.ensureNamespace({ name: 'latency', machine: 'statistics', statistics })
  // Only a version that has a successor can be retired.
  await operator.rotateKey({ keyset: amounts, readers: [keyring], graceMs: 0 })
  await addPendingVersion()
})

/** Creates a keyset whose first version was not activated. */
async function addPendingVersion(): Promise<void> {
  const { keyring, testLog } = world
  const { cluster } = testLog.trustPolicy
  const members = [await memberOf(keyring, cluster, systemRandom)]
  const created = { keyset: pendingKeyset, suite: suites.hpkeXwing, members }
  const readers = [{ keyring, member: 0 }]
  const version = await makeKeyVersion({ ...created, cluster, keyEpoch: 1, readers, random: systemRandom })
  await world.operator.submit({ ...created, type: 'createKeyset', readyMin: 1, version })
}

beforeEach(async () => {
  isFrozen = false
  log = await world.connect({ dial, prover, clock })
  operator = new Operator(log, { signers: [world.testLog.genesis.operator] })
  signedEvent = signKeyEvent(await operator.build(revocation()), [world.testLog.genesis.operator])
  request = await requestToJoin(new Keyring(), log.cluster)
  const draft = await operator.draft((draft) =>
    draft.submit({ type: 'revokeClient', client: world.identity.client, reason: 'left' }),
  )
  const { cluster } = log
  signedRequest = signRequest(draft, new Keyring([{ type: 'operator', cluster, ...world.testLog.genesis.operator }]))
  done = await log.log('audit').append('one')
  entry = (await log.read({ namespace: 'audit', limit: 1 })).entries[0]!
  isFrozen = true
  const late = log.log('audit').append('two', { timeoutMs: 1 })
  unknown = (await late.catch((error: unknown) => error)) as CommandOutcomeUnknownError
})

const next = <T>(entries: AsyncGenerator<T>): Promise<IteratorResult<T>> => entries.next()
const kv = () => log.kv('orders')
const account = () => log.kv('orders', { partition: 'account' })
/** Of the keyset of `orders`. */
const version = () => ({ keyset: world.keyset, readers: [world.keyring], graceMs: 0 })
const keysetOf = (namespace: string) => log.view.current.registry.namespace(namespace)!.keyset
const definition = () => ({ name: 'new', machine: 'kv', suite: suites.hpkeXwing, keyset: world.keyset })
const newNode = () => {
  const [member] = log.view.signers.members
  return {
    member: member!,
    answerPossession: log.view.current.registry.answerPossession(member!.answerKey)!,
    zone: 'north',
  }
}
const trusteesText = (): string => {
  const plan = { cluster: log.cluster, keyset: pendingKeyset, threshold: 2, trustees: [pendingKeyset, world.keyset] }
  return `cipherlog-trustees:${toBase64(encode(trusteesFile, { version: 1, plan, dealings: [], ready: [] }))}`
}
const circuitFile = (): Uint8Array => {
  const parts = { r1cs: pendingKeyset, witnessProgram: pendingKeyset, provingKey: pendingKeyset }
  const rule = { id: 'stock', fields: [{ name: 'n', bits: 8 }], source: '' }
  return encodeCircuitFile({ version: 1, ...rule, ...parts, verificationKey: new Uint8Array(384) })
}
const revocation = () => ({ type: 'revokeClient', client: world.identity.client, reason: 'left' }) as const

/** By class and method. */
const calls: Record<string, (options: CallOptions) => Promise<unknown>> = {
  'Cipherlog.atomic': (options) => log.atomic([account().toPut('a', 1)], options),
  'Cipherlog.transaction': (options) => log.transaction((tx) => tx.delete(kv(), 'a'), options),
  'Cipherlog.read': (options) => log.read(options),
  'Cipherlog.read, backwards': (options) => log.read({ backwards: true, ...options }),
  'Cipherlog.connect': (options) => world.connect({ dial, ...options }),
  'Cipherlog.disclose': (options) => log.disclose(done.position, options),
  'Cipherlog.resume': (options) => log.resume(unknown.bytes, options),
  'Cipherlog.lookUp': (options) => log.lookUp(unknown.bytes, options),
  'Cipherlog.exportSubject': (options) => log.exportSubject('ada', options).next(),
  'Cipherlog.eraseSubject': (options) => log.eraseSubject('ada', options),
  'Cipherlog.erasePartition': (options) => log.erasePartition('a', { ...options, namespaces: ['orders'] }),
  'Cipherlog.countPartition': (options) => log.countPartition('a', { ...options, namespaces: ['orders'] }),
  'Cipherlog.erasureStatus': (options) => log.erasureStatus(done, options),
  'Cipherlog.untilErased': (options) => log.untilErased(done, options),
  'Cipherlog.changeKey': (options) => log.changeKey(options),
  'Cipherlog.rewrap': (options) => log.rewrap(world.keyset, options),
  'Cipherlog.envelopesUnder': (options) => log.envelopesUnder(world.keyset, options),
  'Cipherlog.rekey': (options) => log.rekey(keysetOf('usage'), options),
  'Cipherlog.makeKeySwitches': (options) => log.makeKeySwitches(keysetOf('times'), options),
  'Cipherlog.sumsUnder': (options) => log.sumsUnder(keysetOf('usage'), 1, options),
  'Cipherlog.ready': (options) => log.ready(options),
  'Cipherlog.sql': (options) => log.sql(['orders'], options),
  'Files.get': (options) => log.files('orders').get('a', options),
  'Files.list': (options) => next(log.files('orders').list(options)),
  'Files.put': (options) => log.files('orders').put('a', new Uint8Array(1), options),
  'Files.delete': (options) => log.files('orders').delete('a', options),
  'Files.erase': (options) => log.files('orders').erase('a', options),
  'Files.sweep': (options) => log.files('orders').sweep(options),
  'Kv.get': (options) => kv().get('a', options),
  'Kv.get, at a position': (options) => kv().get('a', { at: done.position, ...options }),
  'Kv.put': (options) => kv().put('a', 1, options),
  'Kv.put, with a condition': (options) => kv().put('a', 1, { ifAbsent: true, ...options }),
  'Kv.erase': (options) => kv().erase('a', options),
  'Kv.delete': (options) => kv().delete('a', options),
  'Kv.delete, of a name with an older form': (options) => kv().delete('Zürich', options),
  'Kv.update': (options) => kv().update('a', () => 1, options),
  'Kv.list': (options) => next(kv().list(options)),
  'Cipherlog.undo': (options) => log.undo('orders', { since: 0, until: 1, ...options }),
  'Kv.listAt': (options) => next(kv().listAt(0, options)),
  'Kv.isGone': (options) => kv().isGone('a', options),
  'Kv.page': (options) => kv().page(options),
  'Kv.find': (options) => next(kv().find('plate', 'a', options)),
  'Kv.findPage': (options) => kv().findPage('plate', 'a', options),
  'Kv.findOne': (options) => kv().findOne('plate', 'a', options),
  'Kv.indexes': (options) => kv().indexes(options),
  'Kv.history': (options) => next(kv().history('a', options)),
  'Kv.exportHistory': (options) => kv().exportHistory('a', options).next(),
  'AppendLog.append': (options) => log.log('audit').append('x', options),
  'AppendLog.append, to a partition': (options) => log.log('unknown', { partition: 'p' }).append('x', options),
  'AppendLog.read': (options) => log.log('audit', { partition: 'p' }).read(options),
  'AppendLog.exportWithProof': (options) => log.log('audit', { partition: 'p' }).exportWithProof(options).next(),
  'AppendLog.replicate': (options) =>
    log.log('audit').replicate({ version: 1, initial: () => [], apply: () => 0 }, options),
  'AppendLog.count': (options) => log.log('audit', { partition: 'p' }).count(options),
  'AppendLog.partitionId': (options) => log.log('unknown', { partition: 'p' }).partitionId(options),
  'AppendLog.append, with a key': (options) => log.log('audit').append('x', { idempotencyKey: 'k', ...options }),
  'Counter.add': (options) => log.counter('usage').add(1n, options),
  'Counter.read': (options) => log.counter('usage').read(options),
  'Counter.read, at a position': (options) => log.counter('usage').read({ at: `${log.origin}#1`, ...options }),
  'Counter.contributions': (options) => next(log.counter('usage').contributions(options)),
  'Counter.total': (options) => log.counter('usage').total(['a', 'b'], options),
  'Counter.list': (options) => next(log.counter('usage').list(options)),
  'Counter.page': (options) => log.counter('usage').page(options),
  'Vector.add': (options) => log.vector('times').add([1], options),
  'Vector.addSample': (options) => log.vector('times').addSample([1, 2], options),
  'Vector.read': (options) => log.vector('times').read(options),
  'Vector.statistics': (options) => log.vector('times').statistics(options),
  'Vector.list': (options) => next(log.vector('times').list(options)),
  'Vector.page': (options) => log.vector('times').page(options),
  'Statistics.add': (options) => log.statistics('latency', statistics).add([{ ms: 1 }], options),
  'Statistics.read': (options) => log.statistics('latency', statistics).read(options),
  'Statistics.cells': (options) => log.statistics('latency', statistics).cells(options),
  'Poll.info': (options) => log.poll('lunch').info(options),
  'Poll.vote': (options) => log.poll('lunch').vote(['pasta'], options),
  'Poll.open': (options) => log.poll('lunch').open(options),
  'Poll.result': (options) => log.poll('lunch').result(options),
  'Done.receipt': (options) => done.receipt(options),
  'WatchEntry.receipt': (options) => entry.receipt(options),
  'CommandOutcomeUnknownError.resend': (options) => unknown.resend(options),
  'CommandOutcomeUnknownError.lookUp': (options) => unknown.lookUp(options),
  'Operator.build': (options) => operator.build(revocation(), options),
  'Operator.propose': (options) => operator.propose(signedEvent, options),
  'Operator.submit': (options) => operator.submit(revocation(), options),
  'Operator.addClient': (options) => operator.addClient({ grants: [], ...options }),
  'Operator.addClients': (options) => operator.addClients([{ request }], { grants: [], ...options }),
  'Operator.invite': (options) => operator.invite(request, { grants: [], ...options }),
  'Operator.removeReader': (options) => operator.removeReader(new Uint8Array(16), options),
  'Operator.removeClient': (options) => operator.removeClient(world.identity.client, 'left', options),
  'Operator.replaceClient': (options) => operator.replaceClient(new Uint8Array(16), { stolen: true, ...options }),
  'Operator.checkAccess': (options) => operator.checkAccess(options),
  'Operator.addRecoveryKit': (options) => operator.addRecoveryKit(new Keyring(), options),
  'Operator.setGrants': (options) => operator.setGrants(world.identity.client, [], options),
  'Operator.createKeyset': (options) =>
    operator.createKeyset({ suite: suites.hpkeXwing, readers: [new Keyring()], ...options }),
  'Operator.rotateKey': (options) => operator.rotateKey({ ...version(), ...options }),
  'Operator.activateKeyVersion': (options) =>
    operator.activateKeyVersion({ ...version(), keyset: pendingKeyset, keyEpoch: 1, ...options }),
  'Operator.compromiseKeyVersion': (options) => operator.compromiseKeyVersion(world.keyset, 1, 'found', options),
  'Operator.setKeyRules': (options) => operator.setKeyRules(world.keyset, {}, options),
  'Operator.rotateDueKeys': (options) => operator.rotateDueKeys({ readers: [world.keyring], graceMs: 0, ...options }),
  'Operator.retireKeyVersion': (options) => operator.retireKeyVersion(keysetOf('usage'), 1, 'retired', options),
  'Operator.destroyKeyVersion': (options) =>
    operator.destroyKeyVersion({ keyset: world.keyset, keyEpoch: 1, readers: [world.keyring], ...options }),
  'Operator.replaceNameKey': (options) => operator.replaceNameKey(options),
  'Operator.createNamespace': (options) => operator.createNamespace(definition(), options),
  'Operator.registerCircuit': (options) => operator.registerCircuit(circuitFile(), options),
  'Operator.createTrusteesKeyset': (options) => operator.createTrusteesKeyset(trusteesText(), options),
  'Operator.createPoll': (options) =>
    operator.createPoll(
      { name: 'lunch', keyset: world.keyset, options: ['pasta'], closesAt: 2e12, ballotsMin: 1 },
      options,
    ),
  'Operator.ensureNamespace': (options) => operator.ensureNamespace(definition(), options),
  'Operator.extendPermanence': (options) => operator.extendPermanence('audit', 1, options),
  'Operator.setRetention': (options) => operator.setRetention('orders', undefined, options),
  'Operator.createIndex': (options) => operator.createIndex('orders', 'plate', { fields: ['plate'], ...options }),
  'Operator.rebuildIndex': (options) => operator.rebuildIndex('orders', 'plate', options),
  'Operator.dropIndex': (options) => operator.dropIndex('orders', 'plate', options),
  'Operator.checkIndexes': (options) => operator.checkIndexes('orders', options),
  'Operator.cosignerSet': (options) => operator.cosignerSet({ members: log.view.signers.members, ...options }),
  'Operator.setOperators': (options) => operator.setOperators({ threshold: 1 }, options),
  'Operator.recoverOperators': (options) => operator.recoverOperators({ threshold: 1 }, options),
  'Operator.draft': (options) =>
    operator.draft(
      (draft) => draft.submit({ type: 'revokeClient', client: world.identity.client, reason: 'left' }),
      options,
    ),
  'Operator.submitSigned': (options) => operator.submitSigned([signedRequest], options),
  'Operator.enableGroups': (options) => operator.enableGroups(options),
  'Operator.addNode': (options) => operator.addNode(newNode(), options),
  'Operator.setZone': (options) => operator.setZone(log.view.signers.members[0]!.peerId, 'north', options),
  'Operator.retireNode': (options) => operator.retireNode(log.view.signers.members[0]!.peerId, options),
  'Operator.setPlacement': (options) => operator.setPlacement({ paused: true }, options),
  'Operator.quarantine': (options) => operator.quarantine({ index: 9_999, digest: new Uint8Array(32) }, options),
  'merging.sync': (options) => sync(log.kv<typeof register.empty>('orders'), 'a', register, register.empty, options),
}

/** They end without an error when their signal aborts. */
const followers: typeof calls = {
  'Cipherlog.watch': (options) => next(log.watch(options)),
  'AppendLog.watch': (options) => next(log.log('audit', { partition: 'p' }).watch(options)),
  'Cipherlog.watch, from a time on': (options) => next(log.watch({ since: 1, ...options })),
  'Cipherlog.watch, proven': (options) => next(log.watch({ proven: true, ...options })),
  'Kv.changes': (options) => next(log.kv('orders').changes(options)),
  'AppendLog.changes': (options) =>
    next(log.log('audit').changes({ consumer: 'mailer', offsets: 'orders', ...options })),
  'Cipherlog.consume': (options) => next(log.consume('billing', { offsets: 'orders', ...options })),
}

/** They do not wait for the cluster, or have limits of their own. */
const others = new Set([
  'Cipherlog.kv',
  'Cipherlog.log',
  'Cipherlog.files',
  'Cipherlog.counter',
  'Cipherlog.vector',
  'Cipherlog.statistics',
  'Cipherlog.close',
  'Cipherlog.status',
  'Kv.toPut',
  'Kv.toDelete',
  'Counter.sealAdd',
  'Cipherlog.poll',
  'Cipherlog.machine',
  // Nothing is announced here, so it is refused before anything is sent. Else it is as `submit`.
  'Operator.refuseOperators',
])

const failure = (work: Promise<unknown>): Promise<unknown> =>
  work.then(
    () => expect.fail('it succeeded'),
    // A command or event that was sent says so, and why its call ended.
    (reason: unknown) => (reason instanceof ProposalOutcomeUnknownError ? reason.cause : reason),
  )

test('this file covers every method of the SDK', () => {
  const known = new Set([...Object.keys({ ...calls, ...followers }).map((name) => name.split(',')[0]), ...others])
  const methods = Object.entries({ Cipherlog, Kv, AppendLog, Counter, Vector, Statistics, Poll, Operator }).flatMap(
    ([name, { prototype }]) =>
      Object.entries(Object.getOwnPropertyDescriptors(prototype))
        .filter(([method, { value }]) => method !== 'constructor' && typeof value === 'function')
        .map(([method]) => `${name}.${method}`),
  )
  expect(methods.filter((method) => !known.has(method))).toEqual([])
})

describe.each(Object.entries({ ...calls, ...followers }))('%s on a cluster that no longer answers', (name, call) => {
  test('ends at its timeout', async () => {
    expect(await failure(call({ timeoutMs }))).toMatchObject({ code: 'ERR_TIMEOUT' })
  })

  test('ends when its signal aborts', async () => {
    const left = new AbortController()
    const reason = new Error('the caller has gone')
    setTimeout(() => left.abort(reason), timeoutMs)
    for (const _moment of ['while it waits', 'before it begins']) {
      const work = call({ signal: left.signal })
      if (name in followers) expect(await work).toEqual({ done: true, value: undefined })
      else expect(await failure(work)).toMatchObject({ code: 'ERR_ABORTED', cause: reason })
    }
  })

  test('rejects an invalid timeout', async () => {
    for (const none of [0, -1, Number.NaN]) {
      expect(await failure(call({ timeoutMs: none }))).toBeInstanceOf(RangeError)
    }
  })
})
