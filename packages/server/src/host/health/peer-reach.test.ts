import { expect, test } from 'vitest'
import { PeerReach } from './peer-reach.ts'

const ids = ['a1', 'b2', 'c3']

/** Three replicas. `cut` holds the links that do not work, such as `a1 b2`, in either direction. */
function world() {
  let ms = 0
  const cut = new Set<string>()
  const down = new Set<string>()
  const moved = new Set<string>()
  const replicas = new Map<string, PeerReach>()
  const linked = (a: string, b: string) =>
    !cut.has(`${a} ${b}`) && !cut.has(`${b} ${a}`) && !down.has(a) && !down.has(b)
  for (const selfId of ids) {
    replicas.set(
      selfId,
      new PeerReach({
        selfId,
        clock: { monotonic: () => ms },
        configuration: () => ({ voters: ids, learners: [], votersOutgoing: [], learnersNext: [], autoLeave: true }),
        apiOf: (peerId) => `https://${peerId}.test`,
        connected: (peerId) => linked(selfId, peerId) && !moved.has(peerId),
        originOf: (peerId) => (linked(selfId, peerId) ? 'on 10.0.0.9' : undefined),
        send: (to, header) => replicas.get(to)!.receive(selfId, header),
      }),
    )
  }
  const pass = (seconds: number) => {
    for (const end = ms + seconds * 1000; ms < end;) {
      ms += 500
      for (const replica of replicas.values()) replica.tick()
    }
  }
  const found = (id: string) =>
    replicas
      .get(id)!
      .problems()
      .map(({ code, subject }) => `${code}: ${subject}`)
  pass(10)
  return { cut, down, moved, pass, found }
}

test('a replica that sends, but does not answer at its address, is reported as moved', () => {
  const { moved, pass, found } = world()
  moved.add('c3')
  pass(10)
  expect([found('a1'), found('b2')]).toEqual([['node-moved: replica c3'], ['node-moved: replica c3']])
})

test('a replica that no peer can reach is reported as down', () => {
  const { down, pass, found } = world()
  expect(ids.map(found)).toEqual([[], [], []])
  down.add('c3')
  pass(10)
  expect([found('a1'), found('b2')]).toEqual([['node-down: replica c3'], ['node-down: replica c3']])
})

test('no link is reported as cut if all replicas see a replica as down', () => {
  const { down, pass, found } = world()
  down.add('c3')
  pass(0.5)
  expect(found('a1')).toEqual(['node-down: replica c3'])
})

test('a link is reported as cut, by both its ends, if a third replica reaches both', () => {
  const { cut, pass, found } = world()
  cut.add('a1 b2')
  pass(10)
  expect(ids.map(found)).toEqual([['link-cut: replica a1 replica b2'], ['link-cut: replica a1 replica b2'], []])
  cut.clear()
  expect(ids.map(found)).toEqual([[], [], []])
})

test('a replica that reaches no peer blames its own network, and the others report it as unresponsive', () => {
  const { cut, pass, found } = world()
  cut.add('a1 b2').add('a1 c3')
  pass(10)
  expect(ids.map(found)).toEqual([['isolated: replica a1'], ['node-down: replica a1'], ['node-down: replica a1']])
})

test('reports from a replica that has gone silent are ignored', () => {
  const { cut, down, pass, found } = world()
  cut.add('a1 b2')
  pass(10)
  // c3 was the only one that reached both.
  down.add('c3')
  expect(found('a1')).toEqual(['isolated: replica a1'])
})
