import type { WatchedLeaf } from '@cipherlog/api'
import { emptyBytes, utf8 } from '@cipherlog/core'
import type { BodyVerdict } from '@cipherlog/format'
import type { AskedBody } from '@cipherlog/format/peer-frame'
import { expect, test, vi } from 'vitest'
import { LaterErasures } from './later-erasures.ts'

const rangeOf = (from: string, to: string) => ({ from: utf8(from), to: utf8(to) })

/** Answers for a group that has erased the commands of these leaves. */
const answering = (...erased: number[]) =>
  vi.fn(async (bodies: readonly AskedBody[]) =>
    bodies.map(({ leaf }) => ({ verdict: (erased.includes(leaf) ? 'erased' : 'required') as BodyVerdict })),
  )
const silent = () => vi.fn(async (bodies: readonly AskedBody[]) => bodies.map(() => ({ verdict: 'unknown' })))

type Answer = ReturnType<typeof answering | typeof silent>
type Groups = Record<string, { readonly local?: Answer; readonly ask?: Answer }>

/** The reader's own group has the namespace `a`. Each of `groups` has the namespace of its name. */
function laterErasures(groups: Groups, isListed = true): LaterErasures {
  const judge = {
    isListed: () => isListed,
    successorsOf: () =>
      Object.entries(groups).map(([name, group]) => ({
        ...group,
        range: rangeOf(name, `${name}~`),
        local: group.local && { ledger: group.local },
      })),
    answer: ({ ledger }: { ledger: Answer }, _generation: number, bodies: AskedBody[]) => ledger(bodies),
    askForReader: ({ ask }: { ask: Answer }, bodies: AskedBody[]) => ask(bodies),
  }
  const erasures = { canErase: ({ key }: { key?: Uint8Array }) => key !== undefined }
  return new LaterErasures(judge as never, { generation: 2, range: rangeOf('a', 'a~'), erasures } as never)
}

const bundleOf = (namespace: string) => ({ generation: 1, heads: [{ namespace, key: utf8('k') }] }) as never

/** Reads one leaf for each letter, which is the namespace of its command. */
function read(groups: Groups, namespaces: string, { bytes = 1, end = (): void => undefined } = {}) {
  const later = laterErasures(groups)
  const seen = { read: 0, ahead: 0, leaves: [] as number[], withheld: [] as number[] }
  async function* source(): AsyncGenerator<WatchedLeaf> {
    for (const [leaf, namespace] of [...namespaces].entries()) {
      const sent = { leaf, record: emptyBytes, signed: emptyBytes, body: new Uint8Array(bytes) }
      later.note(sent, bundleOf(namespace), async (withheld) => ({ ...sent, body: emptyBytes, withheld }))
      seen.ahead = Math.max(seen.ahead, ++seen.read - seen.leaves.length)
      yield sent
    }
    end()
  }
  const done = (async () => {
    for await (const { leaf, withheld } of later.filter(source())) {
      seen.leaves.push(leaf)
      if (withheld !== undefined) seen.withheld.push(leaf)
    }
    return seen
  })()
  return { seen, done }
}

test('a read asks a group on other nodes about all its keys, and no other group', async () => {
  const groups = { a: { ask: answering() }, b: { ask: answering(1, 6) }, c: { ask: answering() } }
  const { leaves, withheld } = await read(groups, 'abbabab').done
  expect({ leaves, withheld }).toEqual({ leaves: [0, 1, 2, 3, 4, 5, 6], withheld: [1, 6] })
  expect([groups.a.ask.mock.calls, groups.c.ask.mock.calls]).toEqual([[], []])
})

test('a read waits once for a group on this node', async () => {
  const b = { local: answering(0), ask: answering() }
  expect(await read({ b }, 'bbbb').done).toMatchObject({ withheld: [0], ahead: 1 })
  expect([b.local.mock.calls.length, b.ask.mock.calls.length]).toEqual([1, 0])
})

test('the other members answer for a replica here that cannot catch up', async () => {
  const b = { local: silent(), ask: answering(0, 9) }
  expect((await read({ b }, 'b'.repeat(10)).done).withheld).toEqual([0, 9])
})

test('a read fails if a group gives no verdict, and sends none of its values', async () => {
  const { seen, done } = read({ b: { ask: silent() } }, 'abb')
  await expect(done).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
  expect(seen.leaves).toEqual([0])
})

test('a leaf is refused while the directory on this node does not name its group', async () => {
  const served = { leaf: 0, bundle: bundleOf('b'), commands: [0] }
  await expect(laterErasures({}, false).of(served)).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
})

test('a read asks the successor of a group that has ended meanwhile', async () => {
  const groups: Groups = {}
  const ending = answering()
  groups['b'] = { ask: vi.fn((bodies) => ((groups['b'] = { ask: answering(3) }), ending(bodies))) }
  expect((await read(groups, 'bbbb').done).withheld).toEqual([3])
})

test.each([
  [1, 256, 12],
  [400_000, 3, 668],
])('a question covers many leaves of %i bytes, but at most %i', async (bytes, aheadMax, questions) => {
  const b = { ask: answering() }
  const { leaves, ahead } = await read({ b }, 'b'.repeat(2000), { bytes }).done
  expect([leaves.length, ahead, b.ask.mock.calls.length]).toEqual([2000, aheadMax, questions])
})

test('the leaves before an error are checked and sent', async () => {
  const end = (): void => {
    throw new Error('the group has ended')
  }
  const { seen, done } = read({ b: { ask: answering(2) } }, 'bbb', { end })
  await expect(done).rejects.toThrow('the group has ended')
  expect(seen).toMatchObject({ leaves: [0, 1, 2], withheld: [2] })
})

test('a single leaf is checked too', async () => {
  const later = laterErasures({ b: { ask: answering(7) } })
  const erasedAt = (leaf: number) => later.of({ leaf, bundle: bundleOf('b'), commands: [0] })
  expect([await erasedAt(7), await erasedAt(8)]).toEqual([[0], []])
})
