/** The plan with which a restore repeats the key events that took a right away after its backup. */
import { toHex } from '@cipherlog/core'
import { keyOperation, roles, type Grant, type KeyOperation } from '@cipherlog/format'
import { clientKeySignature, possessionOf } from '@cipherlog/registry'
import { expect, test } from 'vitest'
import { formatChanges, parseChanges, type ListedEvent } from '../../../packages/recovery/src/restore/erasure-list.ts'
import { withinScope } from '../../../packages/recovery/src/restore/erasure-scope.ts'
import { narrowedGrants } from '../../../packages/recovery/src/restore/revocations/common-grants.ts'
import { eventFates } from '../../../packages/recovery/src/restore/revocations/event-fates.ts'
import { planSettings } from '../../../packages/recovery/src/restore/revocations/lost-settings.ts'
import { lostEvents } from '../../../packages/recovery/src/restore/revocations/lost-events.ts'
import { rewrapWarnings } from '../../../packages/recovery/src/restore/revocations/lost-rewraps.ts'
import { planRevocations } from '../../../packages/recovery/src/restore/revocations/plan.ts'
import * as example from '../../../packages/registry/src/example-cluster.fixture.ts'
import { sectionOf } from '../../support/manual.ts'

const { activate, addClient, addKeyVersion, cluster, idOf, keyOf, memberKeysVersion, memberOf, seedOf } = example
const first = memberKeysVersion('first', [0, 1])
const everything: Grant = { namespaces: '*', operations: ['read', 'put'] }
const revoke = (client: string): KeyOperation => ({ type: 'revokeClient', client: idOf(client), reason: 'left' })
const grant = (client: string, grants: Grant[]): KeyOperation => ({ type: 'setGrants', client: idOf(client), grants })
const rotation = (name: string, keyEpoch: number, readers: readonly number[]): KeyOperation[] => {
  const version = memberKeysVersion(name, readers)
  return [addKeyVersion('keys', keyEpoch, version), activate('keys', keyEpoch, version, 60_000)]
}

function logWith(...later: readonly KeyOperation[]): example.ExampleCluster {
  const log = new example.ExampleCluster()
  log.apply({ type: 'setRules', rulesVersion: 3 })
  for (const client of ['cy', 'di']) log.apply(addClient(client, [everything]))
  for (const operation of [example.createKeyset('keys', 1, first), activate('keys', 1, first), ...later]) {
    log.apply(operation)
    log.closeBatch()
  }
  return log
}

const eventsOf = ({ signedEvents }: example.ExampleCluster, generation = 0): ListedEvent[] =>
  signedEvents.slice(1).map((signed, leaf) => ({ signed, position: { origin: `log/${generation}`, leaf } }))

function planOf(found: readonly ListedEvent[], { registry } = logWith()) {
  const plan = planRevocations(registry, lostEvents(registry, found))
  return { ...plan, operations: plan.steps.map(({ operation }) => operation) }
}

test('a revocation and its rotation are repeated once, without grace, however many sources have them', () => {
  const [add, activation] = rotation('second', 2, [0])
  const lost = logWith(revoke('cy'), add!, activation!, addClient('eve', [everything]))
  const list = parseChanges(formatChanges({ erasures: [], events: eventsOf(lost, 1), ends: [] }))
  const plan = planOf([...list.events, ...eventsOf(lost), ...eventsOf(lost)])
  expect(plan.operations).toEqual([add, { ...activation, graceMs: 0 }, revoke('cy')])
  expect(plan).toMatchObject({ staleKeysets: [], notRepeated: [] })
  expect(planOf(eventsOf(lost), lost).operations).toEqual([])
})

test('grants that were removed after the backup stay removed, and grants that were added are lost', () => {
  const reads: Grant = { namespaces: 'shop/*', operations: ['read', 'erase'], notAfter: 9 }
  const lost = logWith(grant('cy', [reads]), grant('di', []), grant('di', [everything, reads]))
  expect(planOf(eventsOf(lost)).operations).toEqual([grant('cy', [{ ...reads, operations: ['read'] }])])
})

test.each([
  ['a/*', 'a/b/*', 'a/b/*'],
  ['a/b', 'a/*', undefined],
  ['a/*', 'a', ''],
  ['a/*', '*', undefined],
  ['ab', 'a/*', ''],
])('narrowedGrants() of %s and %s', (held, later, common) => {
  const on = (namespaces: string): Grant[] => [{ ...everything, namespaces }]
  expect(narrowedGrants(on(held), on(later))).toEqual(common === undefined ? undefined : common ? on(common) : [])
})

test('a restore repeats a key change and a version revocation, and reports a retirement', () => {
  const claim = { cluster, client: idOf('di'), publicKey: keyOf('next') }
  const change: KeyOperation = {
    type: 'changeClientKey',
    client: claim.client,
    publicKey: claim.publicKey,
    possession: possessionOf(seedOf('next'), roles.client, cluster),
    signature: clientKeySignature(seedOf('di'), claim),
  }
  const version = { keyset: idOf('keys'), keyEpoch: 1 }
  const compromise: KeyOperation = { type: 'compromiseKeyVersion', ...version, reason: 'stolen' }
  const plan = planOf(eventsOf(logWith(change, compromise, { type: 'endKeyVersion', ...version, to: 1 })))
  expect(plan.operations).toEqual([compromise, change])
  expect(plan.notRepeated).toMatchObject([{ kind: 'endKeyVersion', keyset: toHex(idOf('keys')) }])
})

test('a rotation on a discarded branch requires a new key version without the readers that it removed', () => {
  const backup = logWith(...rotation('of the backup', 2, [0, 1]))
  const plan = planOf(eventsOf(logWith(...rotation('other', 2, [0]), ...rotation('third', 3, [0])), 1), backup)
  expect(plan).toMatchObject({ operations: [], staleKeysets: [{ keyset: idOf('keys'), readers: [memberOf('ada')] }] })
})

test('a client that became a reader and was revoked after the backup is restored without grants, and revoked again', () => {
  const eve = { ...addClient('eve', [everything]), reader: memberOf('reader eve') }
  const joined = [eve, example.addReader('keys', 1, 'reader eve')]
  const { operations } = planOf(eventsOf(logWith(...joined, ...rotation('second', 2, [0, 2]), revoke('eve'))))
  expect(operations.slice(-2)).toEqual([{ ...eve, grants: [] }, revoke('eve')])
})

test('a reader that joined after the backup has the active key, so it is restored without grants', () => {
  const eve = { ...addClient('eve', [everything]), reader: memberOf('reader eve') }
  const joining = example.addReader('keys', 1, 'reader eve')
  expect(planOf(eventsOf(logWith(eve, joining))).operations).toEqual([joining, { ...eve, grants: [] }])
})

test('a client that was added and revoked after the backup is revoked in the restored cluster', () => {
  const eve = addClient('eve', [everything])
  const found = eventsOf(logWith(eve, addClient('fay', [everything]), revoke('eve')))
  expect(planOf(found)).toMatchObject({ operations: [{ ...eve, grants: [] }, revoke('eve')], notRepeated: [] })
  expect(planOf(found.slice(-1))).toMatchObject({ operations: [], notRepeated: [{ client: toHex(idOf('eve')) }] })
})

test('two changes of operators are combined into one that the operators of the backup can sign', () => {
  const set = (names: string[], added: number): KeyOperation => ({
    type: 'setOperators',
    operators: { threshold: 2, keys: names.map(keyOf) },
    possessions: [[roles.operator, added, possessionOf(seedOf(names[added]!), roles.operator, cluster)]],
  })
  const lost = logWith(set(['olga', 'otto', 'ole', 'new'], 3), set(['olga', 'otto', 'new', 'newer'], 3))
  const { operators, notRepeated } = planOf(eventsOf(lost))
  expect(notRepeated).toEqual([])
  expect(operators?.operation).toMatchObject({ operators: { keys: ['olga', 'otto', 'new', 'newer'].map(keyOf) } })
  expect(operators?.revocation?.message).toContain(toHex(keyOf('ole')))
  expect(planOf(eventsOf(logWith(set(['olga', 'otto', 'ole', 'new'], 3)))).operators).toBeUndefined()
})

test('revocations of an earlier generation are repeated, although the backup lacks their operators or their client', () => {
  const eve = addClient('eve', [everything])
  const operators = { threshold: 2, keys: ['olga', 'otto'].map(keyOf) }
  const change: KeyOperation = { type: 'setOperators', operators, possessions: [] }
  const found = eventsOf(logWith(eve, change, grant('di', []), revoke('cy'), revoke('eve')))
  const planAfterRestore = (backup: example.ExampleCluster) => {
    Object.defineProperty(backup.registry, 'generation', { value: 1 })
    return planOf(found, backup)
  }
  expect(planAfterRestore(logWith())).toMatchObject({
    operations: [{ ...eve, grants: [] }, revoke('cy'), revoke('eve')],
    operators: undefined,
    notRepeated: [],
  })
  expect(planAfterRestore(logWith(revoke('cy'), eve, revoke('eve')))).toMatchObject({ operations: [], notRepeated: [] })
})

test('an event with too few operator signatures is reported, and never signed by the restore', () => {
  const signed = example.signedEvent(logWith().registry, revoke('cy'), { operators: [2] })
  const plan = planOf([{ signed, position: { origin: 'log/0', leaf: 9 } }])
  expect(plan).toMatchObject({ operations: [], notRepeated: [{ client: toHex(idOf('cy')) }] })
})

test('an event list with a damaged event is refused with its line number', () => {
  expect(() => parseChanges('subject 07\nevent AAAA log/0#3\n')).toThrow('Line 2 ')
})

/** The words under which the manual lists each type of key event. */
const wordsOfManual: Record<KeyOperation['type'], string> = {
  addClient: 'new readers',
  addReader: 'new readers',
  setGrants: 'narrowed grants',
  revokeClient: 'revoked clients',
  changeClientKey: 'replaced signing keys',
  addKeyVersion: 'rotations',
  activateKeyVersion: 'rotations',
  replaceNameKey: 'rotations',
  compromiseKeyVersion: 'revoked key versions',
  setOperators: 'removed or refused operators',
  refuseOperators: 'removed or refused operators',
  setRetention: 'longer retentions',
  extendPermanence: 'longer retentions and terms',
  declare: 'declarations of schemas',
  setKeyRules: 'rotation policies',
  nodes: 'retired nodes',
  endKeyVersion: 'retired key versions',
  setIndexes: 'changed indexes',
  setRules: 'raised rules',
  groups: 'settings of groups',
  announceOperators: 'announced operators',
  createKeyset: 'new namespaces and keysets',
  createNamespace: 'new namespaces and keysets',
  cosignerSet: 'events about replicas and backups',
  backup: 'events about replicas and backups',
  announceBackup: 'events about replicas and backups',
  restoreGroup: 'events about replicas and backups',
  listErasures: 'events about replicas and backups',
}

test('every type of key event has a fate, and the manual states the same one', async () => {
  const { shape } = keyOperation
  expect(Object.keys(eventFates).sort()).toEqual(shape.kind === 'choice' && shape.cases.map(({ name }) => name).sort())
  const section = await sectionOf('docs/operating/restore.md', 'Erasures and revocations after the backup')
  const fates: Record<string, string> = { repeats: 'repeated', reports: 'named', drops: 'harmless' }
  const rows = [...section.matchAll(/^\| (repeats|reports|drops) them \| (.*)$/gm)]
  const stated = Object.entries(wordsOfManual).flatMap(([type, words]) =>
    rows.filter(([, , changes]) => changes!.includes(words)).map(([, verb]) => [type, fates[verb!]]),
  )
  expect(Object.fromEntries(stated)).toEqual(eventFates)
})

test('a listed node that was retired after the backup stays retired', () => {
  const [listing, retirement] = [example.nodesEvent({ n4: 'a', n5: 'b' }), example.nodesEvent({}, ['n5'])]
  const lost = logWith(listing, example.nodesEvent({ n6: 'c' }), example.nodesEvent({}, ['n5', 'n6', 'r1']))
  expect(planOf(eventsOf(lost), logWith(listing))).toMatchObject({ operations: [retirement], notRepeated: [] })
})

const dayMs = 86_400_000
const keep = (namespace: string, days?: number): KeyOperation => ({
  type: 'setRetention',
  namespace,
  retention: days === undefined ? {} : { keepMs: days * dayMs },
})
const create = (name: string): KeyOperation => ({
  type: 'createNamespace',
  name,
  machine: 'kv',
  suite: 1,
  keyset: idOf('keys'),
  readPolicy: 1,
  retention: { keepMs: 7 * dayMs },
})
const policy = (days: number): KeyOperation => ({
  type: 'setKeyRules',
  keyset: idOf('keys'),
  rotateAfterMs: days * dayMs,
})
const groups = (membersMin: number): KeyOperation => ({
  type: 'groups',
  membersMin,
  zonesMin: 1,
  registryAgeMsMax: 60_000,
})
const rules5: KeyOperation = { type: 'setRules', rulesVersion: 5 }
const announcement: KeyOperation = {
  type: 'announceOperators',
  operators: { ...example.genesis.operators, threshold: 1 },
  possessions: [],
}

test.each<[string, KeyOperation[], KeyOperation[], string[]]>([
  ['longer retentions', [keep('a', 1), keep('a', 9), keep('b')], [keep('a', 9), keep('b')], []],
  ['a shorter retention', [keep('a'), keep('a', 2)], [], ['retention of a was shortened']],
  ['settings that were changed back', [keep('a'), policy(1), groups(2), keep('a', 7), policy(90), groups(3)], [], []],
  ['a namespace that the backup lacks', [create('c'), keep('c')], [], []],
  ['a rotation policy', [policy(1), policy(30)], [policy(30)], []],
  [
    'new rules and an index',
    [rules5, { type: 'setIndexes', namespace: 'b', replaces: 0, definitions: idOf('index') }],
    [],
    ['indexes list b', 'cluster rules 5'],
  ],
  ['a circuit', [{ type: 'setRules', rulesVersion: 3, circuits: [example.circuitOf('later')] }], [], ['Circuits']],
  ['the settings of groups', [groups(2)], [], ['settings of groups']],
  ['announced operators', [announcement], [], ['operators recover']],
  ['a refused announcement', [announcement, { type: 'refuseOperators', reason: 'no' }], [], []],
])('a restore repeats or names %s as the manual says', (_, later, repeated, named) => {
  const { registry } = logWith(create('a'), create('b'), policy(90), groups(3))
  const lost = later.map((operation) => ({ operation, generation: 0, signedBy: registry.operatorSet }))
  const { steps, notRepeated } = planSettings(registry, lost)
  expect(steps.map(({ operation }) => operation)).toEqual(repeated)
  expect(notRepeated.map(({ message }) => message)).toEqual(named.map((text): unknown => expect.stringContaining(text)))
  const unsigned = lost.map((event) => ({ ...event, signedBy: undefined }))
  expect(planSettings(registry, unsigned)).toEqual({ steps: [], notRepeated: [] })
})

test.each([
  ['in every keyset', 'unknown', ['a', 'b'], 'repeated'],
  ['in one keyset by a client that may erase in all', 'dpo', ['a'], 'named'],
  ['in the only keyset of its client', 'tenant', ['a'], 'named'],
  ["by an operation of an application's own machine", 'dpo', ['own'], 'ignored'],
])('a subject that was erased %s (%s, %j) is %s', (_, client, namespaces, fate) => {
  const other = memberKeysVersion('other', [0, 1])
  const inOther = { type: 'createNamespace', suite: 1, keyset: idOf('other'), readPolicy: 1 } as const
  const { registry } = logWith(
    create('a'),
    example.createKeyset('other', 1, other),
    activate('other', 1, other),
    { ...inOther, name: 'b', machine: 'kv' },
    { ...inOther, name: 'own', machine: 'tickets', application: { version: 1, code: new Uint8Array(32) } },
    addClient('dpo', [{ namespaces: '*', operations: ['erase'] }]),
    addClient('tenant', [{ namespaces: 'a', operations: ['erase'] }]),
  )
  const subject = idOf('ada')
  const erasures = namespaces.map((namespace, leaf) => ({
    subject,
    scope: { namespace, keyset: registry.namespace(namespace)!.keyset, client: idOf(client) },
    position: { origin: 'log/0', leaf },
  }))
  for (const found of [erasures, parseChanges(formatChanges({ erasures, events: [], ends: [] })).erasures]) {
    expect(withinScope(found, registry)).toEqual({
      listed: fate === 'repeated' ? erasures : [],
      partlyErased: fate === 'named' ? [toHex(subject)] : [],
    })
    // A line that the operator has written counts for all keysets.
    expect(withinScope([...found, { subject }], registry).listed).toContainEqual({ subject })
  }
})

test('a restore warns of lost rewraps if a keyset has a former reader or a revoked version', () => {
  const warningsAfter = (...later: KeyOperation[]) =>
    rewrapWarnings(logWith(create('a'), create('b'), ...later).registry)
  const stolen: KeyOperation = { type: 'compromiseKeyVersion', keyset: idOf('keys'), keyEpoch: 1, reason: 'stolen' }
  const warning: unknown = expect.stringMatching(/keys rewrap.* of a\.$/)
  expect(warningsAfter(...rotation('second', 2, [0, 1]))).toEqual([])
  expect(warningsAfter(...rotation('second', 2, [0]))).toEqual([warning])
  expect(warningsAfter(...rotation('second', 2, [0, 1]), stolen)).toEqual([warning])
})

test.each([8, 3])(
  'a lost and revoked successor returns in the line that a backup under rules %i can hold',
  (rulesVersion) => {
    const raise: KeyOperation = { type: 'setRules', rulesVersion: 8 }
    const successor = (name: string, of: string) => ({ ...addClient(name, [everything]), replaces: idOf(of) })
    const lost = logWith(raise, successor('cy 2', 'cy'), successor('cy 3', 'cy 2'), revoke('cy 3'))
    const { operations, notRepeated } = planOf(eventsOf(lost), rulesVersion === 8 ? logWith(raise) : logWith())
    const line = rulesVersion === 8 ? { replaces: idOf('cy') } : {}
    expect(operations).toEqual([{ ...addClient('cy 3', []), ...line }, revoke('cy 3')])
    expect(notRepeated.filter(({ client }) => client !== undefined)).toEqual([])
  },
)
