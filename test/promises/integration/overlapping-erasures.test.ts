/** A conditional write overlaps an erasure on a real node. A new connection then tries to decrypt every body that is served. */
import { Cipherlog, Keyring, type Kv } from '@cipherlog/client'
import { listGroups, Operator } from '@cipherlog/operator'
import { errorCode, fromHex } from '@cipherlog/core'
import { readPolicies, splitSentBodies } from '@cipherlog/format'
import { orderProposal } from '@cipherlog/machine'
import { rejectedBodiesSince, routingKeyOf } from '@cipherlog/registry'
import { startTestCluster, type TestCluster } from '@cipherlog/testkit/cluster'
import { eventually } from '@cipherlog/testkit/eventually'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { openBundle } from '../../../packages/client/src/trust/stored-command.ts'

interface Card {
  readonly mail: string
  readonly visits?: number
}

describe.each([
  { cluster: 'one log', hasGroups: false, rulesVersion: 8 },
  { cluster: 'groups', hasGroups: true, rulesVersion: 8 },
  // These rules keep every body, so only the SDK protects an erased subject.
  { cluster: 'groups under rules 7', hasGroups: true, rulesVersion: 7 },
])('with $cluster', ({ hasGroups, rulesVersion }) => {
  const keyring = new Keyring()
  const opened: Cipherlog[] = []
  let cluster: TestCluster
  let eraser: Cipherlog
  let count = 0
  /** By origin, where the leaves of the current test and of the next one begin. */
  let firstLeaves: Map<string, number>
  const nextLeaves = new Map<string, number>()

  async function connect(): Promise<Cipherlog> {
    opened.push(await Cipherlog.connect({ endpoints: cluster.endpoints, trustPolicy: cluster.trustPolicy, keyring }))
    return opened.at(-1)!
  }

  beforeAll(async () => {
    cluster = await startTestCluster({ rulesVersion })
    keyring.addNameKey(cluster.trustPolicy.cluster)
    const signers = [cluster.operator]
    const operations = ['envelope', 'put', 'delete', 'append', 'read', 'erase', 'transact']
    await new Operator(await connect(), { signers }).addClient({ grants: [{ namespaces: '*', operations }], keyring })
    eraser = await connect()
    const operator = new Operator(eraser, { signers, onWarning: () => undefined })
    const { keyset } = await operator.ensureNamespace({
      name: 'cards',
      machine: 'kv',
      readPolicy: readPolicies.granted,
    })
    await operator.ensureNamespace({ name: 'indexed', machine: 'kv', keyset })
    await operator.ensureNamespace({ name: 'visits', machine: 'log', keyset })
    for (const name of ['archive', 'works']) await operator.ensureNamespace({ name, machine: 'kv' })
    await operator.createIndex('indexed', 'mail', { fields: ['mail'], unique: true })
    if (!hasGroups) return
    await operator.enableGroups({ membersMin: 1 })
    const groups = async () => (await listGroups(eraser)).filter(({ successors }) => successors.length === 0)
    const group = fromHex((await groups())[0]!.group)
    const order = orderProposal({ version: 1, number: 1, group, change: { type: 'split', at: routingKeyOf('visits') } })
    await cluster.replicas[0]!.node!.replica.propose({ ...order, receipt: false })
    await eventually(async () => expect(await groups()).toHaveLength(2))
  })

  afterAll(async () => {
    await Promise.all(opened.map((log) => log.close()))
    await cluster.stop()
  })

  beforeEach(() => {
    firstLeaves = new Map(nextLeaves)
  })

  /** The number of served commands of this test, applied or not, that decrypt to something with this text. */
  async function copiesOf(text: string): Promise<number> {
    const { reader, view } = Cipherlog.contextOf(await connect())
    let copies = 0
    for (const { view: ofLog, replicas } of await view.logs.newestOf()) {
      const { origin } = ofLog.trusted
      const query = { fromLeaf: firstLeaves.get(origin) ?? 0, lastLeaf: 1_000_000, namespace: undefined }
      for await (const leaf of replicas
        .connection(replicas.preferred)
        .readLeaves(query, new AbortController().signal)) {
        nextLeaves.set(origin, leaf.leaf)
        const { client, heads = [] } = (await openBundle(ofLog, leaf, ofLog))?.bundle ?? {}
        for (const [i, head] of heads.entries()) {
          if (head.ciphertext === undefined || leaf.withheld?.includes(i) === true) continue
          const { ciphertext } = splitSentBodies(heads, leaf)[i]!
          const content = await reader
            .at(head.namespace, head.key!, (at) => at.open(client!, head, ciphertext!))
            .catch(errorCode)
          if (JSON.stringify(content).includes(text)) copies++
        }
      }
    }
    return copies
  }

  /** Reads a card, calls `between`, and writes what it has read. */
  type Write = (log: Cipherlog, kv: Kv<Card>, name: string, between: () => Promise<unknown>) => Promise<unknown>

  const afterRead =
    (write: (log: Cipherlog, kv: Kv<Card>, name: string, card: Card, of: object) => Promise<unknown>): Write =>
    async (log, kv, name, between) => {
      const { value, position: ifPosition, subjectId } = (await kv.get(name))!
      await between()
      await expect(write(log, kv, name, value, { ifPosition, subjectId })).rejects.toMatchObject({
        code: 'ERR_REJECTED_CHANGED',
        details: { position: expect.any(String) as string },
      })
    }

  const update: Write = (_, kv, name, between) =>
    kv.update(name, async (card) => (await between(), card && { ...card, visits: 1 }))
  const put = afterRead((_, kv, name, card, of) => kv.put(name, card, { ...of, idempotencyKey: `key ${count}` }))
  const writes: { call: string; namespace: string; write: Write }[] = [
    { call: 'update', namespace: 'cards', write: update },
    { call: 'indexed update', namespace: 'indexed', write: update },
    { call: 'put', namespace: 'cards', write: put },
    { call: 'indexed put', namespace: 'indexed', write: put },
    { call: 'delete', namespace: 'cards', write: afterRead((_, kv, name, __, of) => kv.delete(name, of)) },
    {
      call: 'atomic call',
      namespace: 'cards',
      write: afterRead((log, kv, name, card, of) =>
        log.atomic([kv.toPut('other', { mail: '' }), kv.toPut(name, card, of)]),
      ),
    },
    {
      call: 'transaction',
      namespace: 'cards',
      write: (log, kv, name, between) =>
        log.transaction(async (tx) => {
          const card = await tx.get(kv, name)
          await between()
          if (card === undefined) return
          tx.put(kv, name, { ...card.value, visits: 1 })
          tx.append(log.log('visits'), 'somebody')
        }),
    },
  ]

  const copying: Write = (log, kv, name, between) =>
    log.transaction(async (tx) => {
      const card = await tx.get(kv, name)
      await between()
      if (card !== undefined) tx.append(log.log('visits'), card.value.mail, { subjectId: card.subjectId })
    })

  const copyInTransaction = { call: 'copy in a transaction', namespace: 'cards', write: copying }

  /** The name is the card's mail address, and its partition is its own. */
  async function person(namespace: string, hasSubject: boolean) {
    const [mail, partition, subject] = [`p${++count}@example.org`, `shop ${count}`, `person ${count}`]
    const cardsOf = (log: Cipherlog) => log.kv<Card>(namespace, { partition })
    const author = await connect()
    await cardsOf(author).put(mail, { mail }, hasSubject ? { subject } : {})
    return { mail, partition, subject, author, cardsOf }
  }

  function once(action: () => Promise<unknown>): () => Promise<unknown> {
    let result: Promise<unknown> | undefined
    return () => (result ??= action())
  }

  describe.each(['an erased envelope', 'no envelope', 'a later envelope'])('a writer with %s', (state) => {
    test.each([...writes, copyInTransaction])(
      'leaves no copy of an erased subject by its $call',
      async ({ namespace, write }) => {
        const { mail, subject, author, cardsOf } = await person(namespace, true)
        const log = state === 'an erased envelope' ? author : await connect()
        const erase = once(async () => {
          await eraser.eraseSubject(subject)
          if (state === 'a later envelope') await cardsOf(log).put('again', { mail: `new ${count}` }, { subject })
        })
        await write(log, cardsOf(log), mail, erase)
        expect([await cardsOf(eraser).get(mail), await copiesOf(mail)]).toEqual([undefined, 0])
      },
    )
  })

  if (rulesVersion >= rejectedBodiesSince) {
    test.each([...writes, copyInTransaction])(
      'the $call that overlaps the erasure of its name leaves no copy',
      async ({ namespace, write }) => {
        const { mail, author, cardsOf } = await person(namespace, false)
        await write(
          author,
          cardsOf(author),
          mail,
          once(() => cardsOf(eraser).erase(mail)),
        )
        // A prepare is served until its group has learned of the abort.
        await expect.poll(() => copiesOf(mail)).toBe(0)
      },
    )

    test('an update that overlaps the erasure of its partition leaves no copy, also under a subject', async () => {
      const { mail, partition, author, cardsOf } = await person('cards', true)
      await update(
        author,
        cardsOf(author),
        mail,
        once(() => eraser.erasePartition(partition, { namespaces: ['cards'] })),
      )
      expect(await copiesOf(mail)).toBe(0)
    })

    test('an update that drops the subject during its erasure leaves no copy', async () => {
      const { mail, subject, author, cardsOf } = await person('cards', true)
      const erase = once(() => eraser.eraseSubject(subject))
      await cardsOf(author).update(mail, async (card) => (await erase(), card), { subject: null })
      expect(await copiesOf(mail)).toBe(0)
    })
  }

  test.each(['put', 'delete'] as const)('an update that loses against a %s is repeated', async (op) => {
    const { mail, subject, cardsOf } = await person('cards', true)
    const theirs = cardsOf(eraser)
    const other = once(() => (op === 'put' ? theirs.put(mail, { mail, visits: 5 }, { subject }) : theirs.delete(mail)))
    await cardsOf(await connect()).update(
      mail,
      async (card) => (await other(), { mail, visits: (card?.visits ?? 0) + 1 }),
    )
    expect((await theirs.get(mail))?.value.visits).toBe(op === 'put' ? 6 : 1)
  })

  test.each([
    ['subject', 'archive', 'works'],
    ['subject', 'works', 'archive'],
    ['partition', 'archive', 'works'],
    ['partition', 'works', 'archive'],
  ])(
    'a job that copies records during the erasure of their %s, from %s to %s, leaves no copy',
    async (kind, from, to) => {
      const [job, subject] = [await connect(), `copied-${count++}`]
      const [source, target] = [job.kv(from, { partition: subject }), job.kv(to, { partition: subject })]
      await source.put('profile', 'private', { subject })
      const copy = () =>
        job.transaction(async (tx) => {
          const read = await tx.get(source, 'profile')
          if (read !== undefined) tx.put(target, 'profile', read.value, { subject })
        })
      await copy()
      const erasure = { isOver: false }
      const copying = (async () => {
        while (!erasure.isOver) await copy()
      })()
      const done = await (
        kind === 'subject'
          ? eraser.eraseSubject(subject)
          : eraser.erasePartition(subject, { namespaces: ['archive', 'works'] })
      ).finally(() => (erasure.isOver = true))
      await copying
      expect([await source.get('profile'), await target.get('profile')]).toEqual([undefined, undefined])
      if (!hasGroups) expect(done[1]!.leaf).toBe(done[0]!.leaf)
    },
  )

  test('a repeated put under an idempotency key gets its first result from a new connection', async () => {
    const { mail, subject, cardsOf } = await person('cards', true)
    const options = { ifPosition: (await cardsOf(eraser).get(mail))!.position, subject, idempotencyKey: mail }
    const write = async () => (await cardsOf(await connect()).put(mail, { mail, visits: 2 }, options)).position
    expect(await write()).toBe(await write())
  })
})
