import type { Cipherlog } from '@cipherlog/client'
import { CipherlogError, errorCode, fromHex, toHex } from '@cipherlog/core'
import { Operator, type AppliedEvent } from '@cipherlog/operator'
import { afterEach, beforeEach, describe, expect, it, onTestFinished, test, vi } from 'vitest'
import type { ClusterAdmin } from './admin.ts'
import {
  bringIn,
  isUnlisted,
  listCosigner,
  promote,
  requireQuorumWithout,
  requireReplaceable,
  requireRunning,
  retireNode,
  type NewMember,
} from './change-members.ts'

const address = { peerId: '0a'.repeat(16), peers: '127.0.0.1:7444', api: 'https://127.0.0.1:7443' }
const key = new Uint8Array(32)
const member = { peerId: fromHex(address.peerId), tlsKey: key, logKey: key, cosignerKey: key, answerKey: key }
const added: NewMember = { member, answerPossession: new Uint8Array(64), address }
const transitionSize = 40

test('retireNode() retires a listed node that the registry of the first replica lacks', async () => {
  const withNodes = (...nodes: object[]) => ({ registry: { nodes: () => nodes } })
  const views = [withNodes(), withNodes({ member, retired: false })]
  const find = (select: (view: object) => unknown) => Promise.resolve(views.map(select).find(Boolean))
  const log = { view: { refresh: () => Promise.resolve(views[0]), find }, keyring: { operators: () => [] } }
  const retire = vi.spyOn(Operator.prototype, 'retireNode').mockResolvedValue({} as AppliedEvent)
  onTestFinished(() => retire.mockRestore())
  await retireNode(log as unknown as Cipherlog, member.peerId)
  expect(retire).toHaveBeenCalledExactlyOnceWith(member.peerId)
})

describe('listCosigner()', () => {
  const first = { ...member, peerId: fromHex('0b'.repeat(16)) }
  /**
   * The new replica is listed, and publishing the list needs its own signature. The log has no operator's key, so
   * nothing is sent.
   */
  const view = {
    registry: { cosignerSets: [{ set: { members: [first] } }] },
    laterEvents: { cosignerSet: { members: [first, member], quorum: 2 } },
  }
  const log = { view: { refresh: () => Promise.resolve(view) } } as unknown as Cipherlog

  it('resumes after an interruption, even if the cosigner set is not published yet', async () => {
    await expect(listCosigner(log, added, undefined)).resolves.toBeUndefined()
  })

  it('waits until an interrupted removal is published', async () => {
    const after = { members: [first], quorum: 1 }
    const unpublished = {
      registry: { cosignerSets: [{ set: view.laterEvents.cosignerSet }] },
      laterEvents: { cosignerSet: after },
    }
    const views = [unpublished, unpublished, { registry: { cosignerSets: [{ set: after }] }, laterEvents: {} }]
    const refresh = () => Promise.resolve(views.shift())
    await listCosigner({ view: { refresh } } as unknown as Cipherlog, undefined, member.peerId)
    expect(views).toEqual([])
  })

  it('names the replica that must join before the cosigner set can change again', async () => {
    const error = { code: 'ERR_NOT_PUBLISHED', details: { coming: [address.peerId] } }
    await expect(listCosigner(log, undefined, member.peerId)).rejects.toMatchObject(error)
    const other = { ...added, member: { ...member, peerId: fromHex('0c'.repeat(16)) } }
    await expect(listCosigner(log, other, undefined)).rejects.toMatchObject(error)
  })
})

test('requireRunning() waits for a node that is starting, and takes no other node for it', async () => {
  const answers = [undefined, { peerId: '0b'.repeat(16) }, address]
  await requireRunning({ statusAt: () => Promise.resolve(answers.shift()) } as unknown as ClusterAdmin, address)
  expect(answers).toEqual([])
})

describe('of one node, the newest incarnation replaces every earlier one', () => {
  const incarnation = (number: number) => '0a'.repeat(12) + `0000000${number}`
  const other = '0b'.repeat(16)
  const comes = { ...address, peerId: incarnation(2) }

  test('among the members', async () => {
    const configuration = { voters: [other, incarnation(0)], learners: [incarnation(1), incarnation(2)] }
    const changeMembership = vi.fn(() => Promise.resolve())
    const admin = { status: () => Promise.resolve({ configuration }), changeMembership } as unknown as ClusterAdmin
    await promote(admin, comes, { progress: () => {} })
    expect(changeMembership).toHaveBeenCalledWith({
      transition: 'auto',
      changes: [
        { type: 'addVoter', peer: incarnation(2) },
        { type: 'remove', peer: incarnation(0) },
        { type: 'remove', peer: incarnation(1) },
      ],
      addresses: [comes],
    })
  })

  test('among the cosigners', async () => {
    const [stays, lost, lostToo, next] = [other, incarnation(0), incarnation(1), incarnation(2)].map((id) => ({
      ...member,
      peerId: fromHex(id),
    }))
    const view = { registry: { cosignerSets: [{ set: { members: [stays, lost, lostToo] } }] }, laterEvents: {} }
    const log = { view: { refresh: () => Promise.resolve(view) }, keyring: { operators: () => [] } }
    const cosignerSet = vi.spyOn(Operator.prototype, 'cosignerSet').mockResolvedValue({} as AppliedEvent)
    await listCosigner(log as unknown as Cipherlog, { ...added, member: next! }, undefined)
    expect(cosignerSet).toHaveBeenCalledWith(expect.objectContaining({ members: [stays, next] }))
    cosignerSet.mockRestore()
  })
})

describe('a change that needs the whole trail on more replicas', () => {
  beforeEach(() => vi.useFakeTimers())
  afterEach(() => vi.useRealTimers())

  /** The second replica of a cluster. The leader refuses its vote until it has leaf 0. @param trailFrom - after `ms`. */
  function second(trailFrom: (ms: number) => number) {
    const start = Date.now()
    const lacks = (): number => trailFrom(Date.now() - start)
    const configuration = { voters: ['0b'.repeat(16)], learners: [address.peerId], votersOutgoing: [] }
    const admin = {
      status: () => Promise.resolve({ configuration, peers: [{ trailFrom: 0 }, { trailFrom: lacks() }, {}] }),
      changeMembership: () =>
        lacks() === 0 ? Promise.resolve() : Promise.reject(new CipherlogError('ERR_MEMBERSHIP_TRAIL', '1 of 2')),
    } as unknown as ClusterAdmin
    const progress = vi.fn()
    let outcome: string | undefined
    promote(admin, address, { progress }).then(
      () => (outcome = 'done'),
      (error: unknown) => (outcome = errorCode(error)),
    )
    return { progress, outcome: () => outcome }
  }

  it('waits while the replicas fetch the trail, however long that takes', async () => {
    const { progress, outcome } = second((ms) => Math.max(0, 256 * (30 - Math.floor(ms / 50_000))))
    await vi.advanceTimersByTimeAsync(24.5 * 50_000)
    expect(outcome()).toBeUndefined()
    expect(progress).toHaveBeenLastCalledWith('trail', 24 * 256, 30 * 256)
    await vi.advanceTimersByTimeAsync(6 * 50_000)
    expect(outcome()).toBe('done')
  })

  it("fails with the leader's reason if no replica makes progress", async () => {
    const { outcome } = second((ms) => (ms < 5_000 ? 512 : 256))
    await vi.advanceTimersByTimeAsync(60_000)
    expect(outcome()).toBeUndefined()
    await vi.advanceTimersByTimeAsync(6_000)
    expect(outcome()).toBe('ERR_MEMBERSHIP_TRAIL')
  })
})

test('isUnlisted() distinguishes a removed replica from one that has yet to join', () => {
  const [stays, leaves, comes] = ['01', '02', '03'].map((id) => fromHex(id.repeat(16)))
  const setOf = (...ids: unknown[]) => ({ members: ids.map((peerId) => ({ peerId })) })
  const current = { registry: { cosignerSets: [{ set: setOf(stays, leaves) }], nodes: () => [] }, laterEvents: {} }
  const of = (later: object) => ({ view: { current: { ...current, laterEvents: later } } }) as unknown as Cipherlog
  const unlisted = (log: Cipherlog) => [stays, leaves, comes].map((peerId) => isUnlisted(log, peerId!))
  expect(unlisted(of({}))).toEqual([false, false, false])
  expect(unlisted(of({ cosignerSet: setOf(stays, comes) }))).toEqual([false, true, false])
})

describe('the quorum without a replica', () => {
  beforeEach(() => vi.useFakeTimers())
  afterEach(() => vi.useRealTimers())

  /** Replaces `a`, which leads, while only some of the others answer. */
  async function replaceA(
    voters: string,
    answering: string,
    { inDoubt = '', pending = false, removes = false, cosigners = voters } = {},
  ) {
    const idsOf = (letters: string) => [...letters].map((letter) => `0${letter}`)
    const members = idsOf(cosigners).map((id) => ({ peerId: fromHex(id) }))
    const view = {
      registry: { cosignerSets: [{ set: { members, quorum: Math.floor(members.length / 2) + 1 } }] },
      laterEvents: pending ? { cosignerSet: { members: [member] } } : {},
    }
    const log = { view: { refresh: () => Promise.resolve(view) } } as unknown as Cipherlog
    const status = {
      peerId: '0a',
      inDoubt: false,
      configuration: { voters: idsOf(voters), learners: [], votersOutgoing: [] },
      peers: idsOf('abcde').map((peerId) => ({ peerId, peers: peerId })),
    }
    const statusAt = (peerId: string) =>
      Promise.resolve(
        idsOf(answering).includes(peerId) ? { peerId, inDoubt: idsOf(inDoubt).includes(peerId) } : undefined,
      )
    const admin = { status: () => Promise.resolve(status), statusAt } as unknown as ClusterAdmin
    const check = removes ? requireQuorumWithout(log, admin, '0a', 'removed') : requireReplaceable(log, admin, '0a')
    const outcome = check.then(
      () => 'done',
      (error: unknown) => errorCode(error),
    )
    await vi.advanceTimersByTimeAsync(6000)
    return outcome
  }

  it('requires a majority of the voters without the one that is replaced', async () => {
    expect(await replaceA('abc', 'bc')).toBe('done')
    expect(await replaceA('abcd', 'bcd')).toBe('done')
    expect(await replaceA('abcde', 'bcd')).toBe('done')
    for (const [voters, answering] of [
      ['a', ''],
      ['ab', 'b'],
      ['abc', 'b'],
      ['abcd', 'bc'],
    ] as const) {
      expect(await replaceA(voters, answering)).toBe('ERR_MEMBERSHIP_QUORUM')
    }
    expect(await replaceA('abc', 'bc', { inDoubt: 'c' })).toBe('ERR_MEMBERSHIP_QUORUM')
  })

  it.each([
    ['ab', 'b', 'done'],
    ['abc', 'b', 'ERR_MEMBERSHIP_QUORUM'],
    ['abcd', 'bc', 'done'],
    ['abcde', 'bc', 'ERR_MEMBERSHIP_QUORUM'],
    ['abcde', 'bcd', 'done'],
  ])('a removal from %s, while %s answer, gives %s', async (voters, answering, outcome) => {
    expect(await replaceA(voters, answering, { removes: true })).toBe(outcome)
  })

  it.each([
    ['abcd', 'abd', 'bc', true, 'ERR_MEMBERSHIP_QUORUM'],
    ['abcd', 'bcd', 'bc', true, 'done'],
    ['bcd', 'abd', 'bc', true, 'ERR_MEMBERSHIP_QUORUM'],
    ['abcde', 'abde', 'bcd', false, 'ERR_MEMBERSHIP_QUORUM'],
    ['abcde', 'abcd', 'bcd', false, 'done'],
  ])(
    'counts voters %s and cosigners %s apart while %s answer',
    async (voters, cosigners, answering, removes, outcome) => {
      expect(await replaceA(voters, answering, { cosigners, removes })).toBe(outcome)
    },
  )

  it('refuses while an earlier change of cosigners is unfinished', async () => {
    expect(await replaceA('abc', 'bc', { pending: true })).toBe('ERR_NOT_PUBLISHED')
  })
})

describe('bringIn()', () => {
  beforeEach(() => vi.useFakeTimers())
  afterEach(() => vi.useRealTimers())

  /** A cluster that only lacks the new replica's publication, whose size `publishedSize` returns. */
  function bring(publishedSize: () => number | undefined, members = [member]) {
    const view = {
      registry: { cosignerSets: [{ set: { members: [member] } }], nodes: () => [] },
      laterEvents: {},
      policy: { generation: 0, cosignerSets: [{ set: { members: [] } }, { set: { members }, transitionSize }] },
    }
    const log = { view: { refresh: () => Promise.resolve(view) } } as unknown as Cipherlog
    const status = {
      configuration: { voters: [address.peerId], learners: [], votersOutgoing: [] },
      commitIndex: 50,
      peers: [{ peerId: address.peerId, matchIndex: 50 }],
    }
    const admin = {
      status: () => Promise.resolve(status),
      statusAt: (peers: string) => {
        expect(peers).toBe(address.peers)
        const size = publishedSize()
        return Promise.resolve(size === undefined ? undefined : { publishedSize: size })
      },
    } as unknown as ClusterAdmin
    const progress = vi.fn()
    let outcome: string | undefined
    bringIn(log, admin, added, { start: () => Promise.resolve(), progress }).then(
      () => (outcome = 'done'),
      (error: unknown) => (outcome = errorCode(error)),
    )
    return { progress, outcome: () => outcome }
  }

  it('returns only when the newcomer has published the change of cosigners', async () => {
    let size: number | undefined
    const { progress, outcome } = bring(() => size)
    await vi.advanceTimersByTimeAsync(1000)
    size = transitionSize - 1
    await vi.advanceTimersByTimeAsync(1000)
    expect(outcome()).toBeUndefined()
    expect(progress).toHaveBeenLastCalledWith('publish', transitionSize - 1, transitionSize)
    size = transitionSize
    await vi.advanceTimersByTimeAsync(1000)
    expect(outcome()).toBe('done')
  })

  /** Brings the new replica into a cluster with many logs. @returns key events and changes of membership. */
  async function bringInto(
    cosigners: readonly Uint8Array[],
    nodes: readonly object[] = [],
    forGroups?: boolean,
  ): Promise<{ events: unknown[]; changes: string[] }> {
    const set = { members: cosigners.map((peerId) => ({ ...member, peerId })) }
    const registry = { cosignerSets: [{ set }], nodes: () => nodes, groups: {} }
    const view = {
      registry,
      laterEvents: {},
      policy: { generation: 0, cosignerSets: [{ set: { members: [member] } }] },
    }
    const log = { view: { refresh: () => Promise.resolve(view) }, keyring: { operators: () => [] } }
    const events: unknown[] = []
    const noted = (event: object): Promise<AppliedEvent> => {
      events.push(event)
      return Promise.resolve({} as AppliedEvent)
    }
    const submit = vi.spyOn(Operator.prototype, 'submit').mockImplementation(noted)
    const cosignerSet = vi.spyOn(Operator.prototype, 'cosignerSet').mockImplementation(noted)
    const changes: string[] = []
    const learners = nodes.length === 0 ? [] : [toHex(earlier)]
    const admin = {
      status: () =>
        Promise.resolve({
          configuration: { voters: [], learners },
          commitIndex: 9,
          peers: [{ ...address, matchIndex: 9 }],
        }),
      statusAt: () => Promise.resolve({ publishedSize: 9 }),
      changeMembership: (change: { changes: { type: string }[] }) => {
        changes.push(...change.changes.map(({ type }) => type))
        return Promise.resolve()
      },
    } as unknown as ClusterAdmin
    const options = { start: () => Promise.resolve(), progress: () => {} }
    const next = { ...added, member: { ...member, peerId: fromHex(address.peerId) }, forGroups }
    const votes = await bringIn(log as unknown as Cipherlog, admin, next, options)
    expect(votes).toBe(changes.includes('addVoter'))
    submit.mockRestore()
    cosignerSet.mockRestore()
    return { events, changes }
  }
  const ids = (count: number): Uint8Array[] => Array.from({ length: count }, (_, n) => new Uint8Array(16).fill(n + 1))
  const earlier = fromHex('0a'.repeat(12) + '00000000')

  it.each([
    ['with five cosigners', 5, undefined, false],
    ['with four cosigners', 4, undefined, true],
    ['that is to be for groups', 3, true, false],
    ['that is to vote', 5, false, true],
  ])(
    'adds a node to a cluster with many logs, as a voter or for groups only: one %s',
    async (_, count, forGroups, votes) => {
      const { events, changes } = await bringInto(ids(count), [], forGroups)
      expect(events).toMatchObject([votes ? { published: false } : { type: 'nodes', listed: [{ member, zone: '' }] }])
      expect(changes).toEqual(votes ? ['addLearner', 'addVoter'] : ['addLearner'])
    },
  )

  it('gives a node the role and zone of the node that it replaces, and retires that node', async () => {
    const node = { member: { ...member, peerId: earlier }, zone: 'north', retired: false }
    const event = { type: 'nodes', listed: [{ member, zone: 'north' }], retired: [earlier] }
    expect(await bringInto(ids(3), [node])).toMatchObject({ events: [event], changes: ['addLearner', 'remove'] })
    const cosigner = await bringInto([...ids(5), earlier], [node])
    expect(cosigner.events).toMatchObject([event, { published: false }])
    expect(cosigner.changes).toContain('addVoter')
  })

  it('times out if nobody publishes the change of cosigners', async () => {
    const [behind, unpublished] = [bring(() => 2), bring(() => transitionSize, [])]
    await vi.advanceTimersByTimeAsync(119_000)
    expect([behind.outcome(), unpublished.outcome()]).toEqual([undefined, undefined])
    await vi.advanceTimersByTimeAsync(2000)
    expect([behind.outcome(), unpublished.outcome()]).toEqual(['ERR_TIMEOUT', 'ERR_TIMEOUT'])
  })
})
