/** The calls of applications beside the faulty replica, and the promises of docs/reference/threat-model.md. */
import type { Cipherlog } from '@cipherlog/client'
import { expect } from 'vitest'
import { counting, scans, type World } from './world.ts'

export interface Turn {
  readonly world: World
  /** Differs in each turn. */
  readonly number: number
  /** No other turn that runs at the same time has it. */
  readonly lane: number
  /** The replica may give true answers that are old or incomplete, which only some calls can notice. */
  readonly mayOmit: boolean
}

export interface Use {
  /** Even beside silence or a misleading answer, it must neither fail nor wait without end. */
  readonly mustSucceed?: true
  /** Its handle is connected from a secret, and so looks for the envelope of an earlier one. */
  readonly isFromSecret?: true
  /** @returns a check of what it has seen, which is left out while the earlier answers are recorded. */
  run(handle: Cipherlog, turn: Turn): Promise<() => void>
}

/** A promise of a test is void if its call times out on a busy machine, so only a call that may wait gets a short limit. */
const patient = { timeoutMs: 90_000 }
const mayWait = ({ mayOmit }: Turn) => (mayOmit ? { timeoutMs: 15_000 } : patient)

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = []
  for await (const item of items) found.push(item)
  return found
}

const pairs = (entries: readonly { name: string; value?: unknown }[]) =>
  entries.map(({ name, value }) => `${name} ${JSON.stringify(value)}`).toSorted()
const accountsNow = ['ada 2', 'bob 1', 'eve 2']

export const uses: Record<string, Use> = {
  'plain reads': {
    async run(handle, turn) {
      const accounts = handle.kv<number>('accounts')
      const list = pairs(await all(accounts.list(mayWait(turn))))
      const ada = (await accounts.get('ada', mayWait(turn)))?.value
      const history = (await all(accounts.history('ada', mayWait(turn)))).map(({ value }) => value)
      const { entries } = await handle.log<number>('events', { partition: 'acme' }).read(mayWait(turn))
      const events = entries.map(({ value }) => value)
      return () => {
        if (!turn.mayOmit) expect([list, ada, history, events]).toEqual([accountsNow, 2, [2, 1], [0, 1, 2, 3]])
        expect([...accountsNow, 'ada 1', 'cy 1']).toEqual(expect.arrayContaining(list))
        expect([0, 1, 2, 3]).toEqual(expect.arrayContaining(events))
        // The handle never accepts a value older than one that it has read.
        expect(list.includes('ada 2') ? [2] : [undefined, 1, 2]).toContain(ada)
      }
    },
  },
  'confirmed reads': {
    async run(handle, turn) {
      const options = { confirmed: true, ...mayWait(turn) }
      const ada = (await handle.kv('accounts').get('ada', options))?.value
      const list = pairs(await all(handle.kv('accounts').list(options)))
      return () => expect([ada, list]).toEqual([2, accountsNow])
    },
  },
  'own writes': {
    async run(handle, turn) {
      const [desks, name] = [handle.kv('desks'), `own ${turn.lane}`]
      await desks.put(name, turn.number, mayWait(turn))
      const read = await desks.get(name, { early: 'quorum', ...mayWait(turn) })
      const again = await desks.put('once', 0, { idempotencyKey: 'once', ...mayWait(turn) })
      return () => expect([read?.value, again.duplicate]).toEqual([turn.number, true])
    },
  },
  'a write from a secret': {
    isFromSecret: true,
    async run(handle, turn) {
      const [desks, name] = [handle.kv('desks'), `own ${turn.lane}`]
      await desks.put(name, turn.number, mayWait(turn))
      const read = await desks.get(name, mayWait(turn))
      return () => expect(read?.value).toBe(turn.number)
    },
  },
  sums: {
    async run(handle, turn) {
      const total = (await handle.counter('miles').read(mayWait(turn)))?.value
      const cells = await all(handle.counter('miles').list(mayWait(turn)))
      return () => {
        expect(turn.mayOmit ? [undefined, 1n, 3n] : [3n]).toContain(total)
        expect(turn.mayOmit ? [0, 1] : [1]).toContain(cells.length)
      }
    },
  },
  'proofs and keys': {
    async run(handle, turn) {
      const read = (await turn.world.log.kv('accounts').get('bob'))!
      const disclosure = await handle.disclose(read.position, mayWait(turn))
      const { keyset } = handle.view.current.registry.namespace('accounts')!
      const [envelopes, honest] = await Promise.all(
        [handle, turn.world.log].map((each) => each.envelopesUnder(keyset, mayWait(turn))),
      )
      const { replicas } = await handle.erasureStatus([turn.world.erased], mayWait(turn))
      return () => {
        expect(disclosure.length).toBeGreaterThan(0)
        if (!turn.mayOmit) expect(envelopes).toEqual(honest)
        expect(replicas.filter(({ isDone }) => isDone).length).toBeGreaterThanOrEqual(2)
      }
    },
  },
  'a proven watch': {
    async run(handle, turn) {
      const events: unknown[] = []
      const options = { since: turn.world.since, proven: true, caughtUp: true, ...mayWait(turn) } as const
      for await (const entry of handle.log('events', { partition: 'acme' }).watch(options)) {
        if (entry.caughtUp) break
        events.push(entry.value)
      }
      return () => expect(events).toEqual([2, 3])
    },
  },
  'a view': {
    mustSucceed: true,
    async run(handle, { world, number, lane }) {
      await using view = await handle.sql(['accounts', 'desks'], patient)
      const name = `view ${lane}`
      await world.log.kv('desks').put(name, number, { subject: `${number}` })
      // The view must be as new as a checkpoint that its handle has verified.
      await (await handle.kv('desks').put(`after ${lane}`, number, patient)).receipt(patient)
      const desk = await view.query('select value from desks where name = ?', [name], patient)
      const accounts = await view.query(`select name || ' ' || value as row from accounts order by name`, [], patient)
      return () => expect([desk, accounts]).toEqual([[{ value: `${number}` }], accountsNow.map((row) => ({ row }))])
    },
  },
  'a view of a log': {
    mustSucceed: true,
    async run(handle) {
      await using view = await handle.sql(['events'], patient)
      const { rows } = await view.table("select value->>'$' from events order by id", [], {
        partition: 'acme',
        ...patient,
      })
      return () => expect(rows.flat()).toEqual([0, 1, 2, 3])
    },
  },
  'a machine': {
    mustSucceed: true,
    async run(handle, { number }) {
      const instance = await handle.log('queue').replicate(counting, { snapshots: 'snapshots', ...patient })
      try {
        const count = await instance.propose(number, patient)
        const seen = await instance.read((state) => [...state.seen], patient)
        return () =>
          expect([seen[0], seen.indexOf(number), seen.lastIndexOf(number)]).toEqual([0, count - 1, count - 1])
      } finally {
        await instance.close(patient)
      }
    },
  },
  'a file': {
    async run(handle, turn) {
      const file = await handle.files('scans').get('scan', mayWait(turn))
      const bytes = file && Buffer.concat(await all(file.stream(mayWait(turn))))
      return () => expect(turn.mayOmit ? [undefined, scans.old, scans.new] : [scans.new]).toContainEqual(bytes)
    },
  },
  'an export': {
    async run(handle, turn) {
      const lines = await all(
        handle.log('events', { partition: 'acme' }).exportWithProof({ since: turn.world.since, ...mayWait(turn) }),
      )
      return () => expect(JSON.parse(lines.at(-1)!)).toMatchObject({ records: 2, leftOut: 0 })
    },
  },
}
