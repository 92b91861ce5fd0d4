import { decode, encode } from '@cipherlog/core'
import { commandBundle, entryKinds, leafRecord, signedCommandBundle, verdicts } from '@cipherlog/format'
import { builtInMachines } from '@cipherlog/machine'
import { Operator, requestToJoin, type NewPoll } from '@cipherlog/operator'
import { afterEach, expect, test, vi } from 'vitest'
import type { Cipherlog } from '../cipherlog.ts'
import type { TestLog } from '../fixtures/test-log.fixture.ts'
import { contributed, testTrustees } from '../fixtures/test-trustees.fixture.ts'
import { Keyring } from '../keys/keyring.ts'

const world = await testTrustees()
const { testLog, guest, operator, people } = world
const [ana, ben, cy] = people
const { keyset } = await operator.createTrusteesKeyset(await contributed(world, [0, 1, 2, 0, 1]))
const { intercept: pass } = testLog
let polls = 0

afterEach(() => {
  testLog.intercept = pass
  vi.restoreAllMocks()
})

/** A new poll in which Ana, Ben and Cy have cast these ballots. */
async function pollWith(ballots: readonly string[][], changes: Partial<NewPoll> = {}) {
  const name = `lunch-${++polls}`
  const closesAt = testLog.clock.time + 1000
  await operator.createPoll({ name, keyset, options: ['pasta', 'curry'], closesAt, ballotsMin: 2, ...changes })
  const leaves: number[] = []
  for (const [i, choices] of ballots.entries()) leaves.push((await people[i]!.poll(name).vote(choices)).leaf)
  return { name, leaves, closesAt, close: () => void (testLog.clock.time = closesAt) }
}

const threeBallots = [['pasta'], ['curry'], ['curry']]
const votesOf = async (log: Cipherlog, name: string) => (await log.poll(name).result()).counts.map(({ votes }) => votes)

/** The number of commands with decryption shares that have left the clients, applied or not. */
function sharesSent(log: TestLog, name: string): number {
  const heads = log
    .proposals(entryKinds.commandBundle)
    .flatMap(({ signed }) => decode(commandBundle, decode(signedCommandBundle, signed)[0]).heads)
  return heads.filter(({ namespace, op, proof }) => namespace === name && op === 'open' && proof !== undefined).length
}

/** These replicas report the ballots in these leaves as rejected. */
function hide(leaves: readonly number[], endpoints = testLog.endpoints): void {
  testLog.intercept = async ({ method, args, endpoint }, next) => {
    const answer = await next()
    if (method !== 'watched' || !leaves.includes(args[0] as number) || !endpoints.includes(endpoint)) return answer
    const record = decode(leafRecord, (answer as { record: Uint8Array }).record)
    return { ...(answer as object), record: encode(leafRecord, { ...record, verdicts: [verdicts.grant] }) }
  }
}

test('voters vote once, two of three trustees open the poll, and an anonymous client verifies its result', async () => {
  const options = ['pasta', 'curry', 'crème brûlée']
  const { name, closesAt, close } = await pollWith([['pasta', options[2]!.normalize('NFD')], []], {
    question: 'What do we eat?',
    options,
    choose: { least: 0, most: 2 },
  })
  expect(await guest.poll(name).info()).toMatchObject({
    question: 'What do we eat?',
    options,
    choose: { least: 0, most: 2 },
    closesAt,
    ballotsMin: 2,
    threshold: 2,
    trustees: [{ label: 'ana' }, { label: 'ben' }, { label: 'cy', client: cy.identity!.client }],
  })
  await expect(ana.poll(name).vote(['curry'])).rejects.toMatchObject({ code: 'ERR_REJECTED_VOTED' })
  await expect(ana.poll(name).open()).rejects.toMatchObject({ code: 'ERR_POLL_RUNNING' })
  close()
  await expect(cy.poll(name).vote(['curry'])).rejects.toMatchObject({ code: 'ERR_REJECTED_POLL_CLOSED' })

  const first = await cy.poll(name).open()
  expect(first).toMatchObject({ ballots: 2, sharesMissing: 1 })
  expect(await cy.poll(name).open()).toEqual(first)
  await expect(guest.poll(name).result()).rejects.toMatchObject({
    code: 'ERR_POLL_NOT_OPENED',
    details: { ballots: 2, sharesMissing: 1 },
  })
  const { position, sharesMissing } = await ana.poll(name).open()
  expect([sharesMissing, sharesSent(testLog, name)]).toEqual([0, 2])
  const onProgress = vi.fn()
  expect(await guest.poll(name).result({ onProgress })).toMatchObject({
    counts: [1, 0, 1].map((votes, i) => ({ option: options[i], votes })),
    ballots: 2,
    voters: [ana.identity!.client, ben.identity!.client],
    openedBy: [{ label: 'cy' }, { label: 'ana' }],
    position,
  })
  expect(onProgress).toHaveBeenLastCalledWith(2)
})

test('a choice that the poll does not allow is refused before anything is sent', async () => {
  const { name } = await pollWith([])
  const { size } = testLog
  const refusals = [
    [['soup'], 'not an option'],
    [['pasta', 'pasta'], 'at most once'],
    [['pasta', 'curry'], 'must choose 1 of'],
    [[], 'must choose 1 of'],
  ] as const
  for (const [choices, text] of refusals) await expect(ana.poll(name).vote(choices)).rejects.toThrow(text)
  await expect(ana.poll(name).vote('pasta' as never)).rejects.toThrow(TypeError)
  await expect(ana.poll('dinner').vote(['pasta'])).rejects.toThrow('cipherlog polls create dinner')
  expect(testLog.size).toBe(size)
})

test.each<[Partial<NewPoll>, string]>([
  [{ options: [] }, 'the number of options'],
  [{ choose: { least: 1, most: 3 } }, 'choose.most'],
  [{ ballotsMin: undefined }, 'ballotsMin'],
  [{ closesAt: new Date(0) }, 'closed already'],
])('createPoll() refuses %o', async (changes, text) => {
  await expect(pollWith([], changes)).rejects.toThrow(text)
})

test('a poll with too few ballots is not opened, even if a quorum cosigns a tally that allows it', async () => {
  const { name, leaves, close } = await pollWith(threeBallots)
  const lonely = await pollWith([['pasta']])
  close()
  lonely.close()
  await expect(ana.poll(lonely.name).open()).rejects.toMatchObject({ code: 'ERR_REJECTED_FEW_BALLOTS' })
  await expect(guest.poll(lonely.name).result()).rejects.toThrow('needed 2 ballots')

  // All replicas show one ballot, and cosign it as the sum.
  hide(leaves.slice(1))
  vi.spyOn(
    builtInMachines.find((machine) => machine.name === 'poll')!,
    'apply',
  ).mockReturnValue(verdicts.applied)
  await expect(ana.poll(name).open()).rejects.toMatchObject({ code: 'ERR_VERIFY_POLL' })
  expect([sharesSent(testLog, name), sharesSent(testLog, lonely.name)]).toEqual([0, 0])
  expect(ana.keyring.of('openedPoll', ana.cluster).map(({ poll }) => poll)).not.toContain(name)
})

test('a replica that hides a ballot gets no shares, and cannot change the result', async () => {
  const { name, leaves, close } = await pollWith(threeBallots)
  close()
  hide([leaves[0]!])
  await expect(ana.poll(name).open()).rejects.toMatchObject({ code: 'ERR_REJECTED_CHANGED' })
  expect(sharesSent(testLog, name)).toBe(0)
  for (const trustee of [ana, ben]) {
    hide([leaves[0]!], [trustee.replicas.preferred])
    expect(await trustee.poll(name).open()).toMatchObject({ ballots: 3 })
  }
  hide([leaves[0]!], [guest.replicas.preferred])
  expect(await votesOf(guest, name)).toEqual([1, 2])
  hide([leaves[0]!])
  await expect(guest.poll(name).result()).rejects.toMatchObject({ code: 'ERR_VERIFY_POLL' })
})

test('a trustee sends no shares unless its keyring has the share and was saved', async () => {
  const { name, close } = await pollWith(threeBallots.slice(1))
  close()
  const openWith = async (keyring: Keyring) => (await testLog.connect({ keyring })).poll(name).open()
  const { entries } = ana.keyring
  await expect(openWith(new Keyring(entries.filter(({ type }) => type !== 'trusteeShare')))).rejects.toMatchObject({
    code: 'ERR_KEY_MISSING',
  })
  const save = () => Promise.reject(new Error('the disk is full'))
  await expect(openWith(new Keyring(entries, { save }))).rejects.toThrow('the disk is full')
  expect(sharesSent(testLog, name)).toBe(0)
})

test('a trustee process whose save has failed still respects a tally that another process has opened since', async () => {
  const { name, closesAt, close } = await pollWith(threeBallots.slice(0, 2))
  const restored = await testLog.restored()
  await cy.poll(name).vote(['curry'])
  close()
  restored.clock.time = Math.max(restored.clock.time, closesAt)
  let stored = ana.keyring.toBytes()
  const save = vi.fn(async (content: Uint8Array) => void (stored = content))
  const connectTo = (log: TestLog) => log.connect({ keyring: Keyring.fromBytes(stored, save, async () => stored) })
  const [first, second] = [await connectTo(restored), await connectTo(testLog)]
  save.mockRejectedValueOnce(new Error('the disk is full'))
  await expect(first.poll(name).open()).rejects.toThrow('the disk is full')
  await second.poll(name).open()
  await expect(first.poll(name).open()).rejects.toMatchObject({ code: 'ERR_POLL_OPENED' })
  expect(sharesSent(restored, name)).toBe(0)
})

test('after a restore has lost a ballot, a trustee does not open the poll a second time', async () => {
  const { name, closesAt, close } = await pollWith(threeBallots.slice(0, 2))
  const restored = await testLog.restored()
  await cy.poll(name).vote(['curry'])
  close()
  for (const trustee of [ana, ben]) await trustee.poll(name).open()
  expect(await votesOf(guest, name)).toEqual([1, 2])

  restored.clock.time = Math.max(restored.clock.time, closesAt)
  const again = ({ keyring }: Cipherlog) => restored.connect({ keyring: Keyring.fromBytes(keyring.toBytes()) })
  await expect((await again(ana)).poll(name).open()).rejects.toMatchObject({ code: 'ERR_POLL_OPENED' })
  expect(await (await again(cy)).poll(name).open()).toMatchObject({ ballots: 2, sharesMissing: 1 })
  await expect((await again(ben)).poll(name).open()).rejects.toMatchObject({ code: 'ERR_POLL_OPENED' })
  expect(sharesSent(restored, name)).toBe(1)
})

test('options and choices that look the same are treated as equal', async () => {
  const { name } = await pollWith([['tea'], [' coffee\t']], { options: ['\ufefftea ', 'coffee\r\n'] })
  expect((await guest.poll(name).info()).options).toEqual(['tea', 'coffee'])
  await expect(pollWith([], { options: ['tea', 'tea '] })).rejects.toThrow(/option/)
})

test('revoked trustees are marked, and a key with too many of them gets no new poll', async () => {
  const own = await testTrustees()
  const key = await own.operator.createTrusteesKeyset(await contributed(own, [0, 1, 2, 0, 1]))
  const poll = { keyset: key.keyset, options: ['a'], closesAt: own.testLog.clock.time + 60_000, ballotsMin: 1 }
  await own.operator.submit({ type: 'revokeClient', client: own.people[2].identity!.client, reason: 'has left' })
  await own.operator.createPoll({ ...poll, name: 'first' })
  const { trustees } = await own.guest.poll('first').info()
  expect(trustees.map(({ revoked }) => revoked)).toEqual([undefined, undefined, true])
  await own.operator.submit({ type: 'revokeClient', client: own.people[0].identity!.client, reason: 'has left' })
  await expect(own.operator.createPoll({ ...poll, name: 'second' })).rejects.toThrow('have revoked 2')
})

test('an ended key or grant counts for a poll only if it ended after the poll was created', async () => {
  const keyring = new Keyring()
  const { client } = await operator.addClient({ grants: [{ namespaces: '*', operations: ['vote'] }], keyring })
  const voter = await testLog.connect({ keyring })
  const before = await pollWith([])
  await voter.changeKey()
  await operator.setGrants(client, [])
  const after = await pollWith([])
  const { registry } = await guest.view.refresh()
  const counts = [before, after]
    .map(({ name }) => registry.clientInPoll(registry.client(client)!, name))
    .map(({ earlierKeys, earlierVoteGrants }) => `${earlierKeys!.length} ${earlierVoteGrants!.length}`)
  expect(counts).toEqual(['1 1', '0 0'])
})

async function voterOf(rulesVersion: number) {
  const { testLog, guest, people, ...others } = await testTrustees(rulesVersion)
  const text = await contributed({ testLog, guest, people, ...others }, [0, 1, 2, 0, 1])
  const [own, keyring] = [new Keyring(), new Keyring()]
  own.addNameKey(guest.cluster, guest.random)
  await others.operator.invite(await requestToJoin(own, guest.cluster), { grants: [] })
  const operator = new Operator(await testLog.connect({ keyring: own }), { signers: [testLog.genesis.operator] })
  const { keyset } = await operator.createTrusteesKeyset(text)
  const closesAt = testLog.clock.time + 1000
  await operator.createPoll({ name: 'lunch', keyset, options: ['pasta', 'curry'], closesAt, ballotsMin: 1 })
  const grants = [{ namespaces: 'lunch', operations: ['vote'] }]
  await operator.invite(await requestToJoin(keyring, guest.cluster), { grants, reads: false })
  return { testLog, guest, people, operator, closesAt, voter: await testLog.connect({ keyring }) }
}

test.for([true, false])('a voter and its successor share one ballot (stolen: %s)', async (stolen) => {
  const { testLog, guest, people, operator, closesAt, voter } = await voterOf(8)
  if (stolen) await voter.poll('lunch').vote(['curry'])
  const successor = new Keyring()
  await operator.replaceClient(voter.identity!.client, { stolen, successor })
  const heir = await testLog.connect({ keyring: successor })
  if (!stolen) await heir.poll('lunch').vote(['curry'])
  const [first, second] = stolen ? [voter, heir] : [heir, voter]
  await expect(second.poll('lunch').vote(['pasta'])).rejects.toMatchObject({ code: 'ERR_REJECTED_VOTED' })
  testLog.clock.time = closesAt
  for (const trustee of people.slice(1)) await trustee.poll('lunch').open()
  expect(await guest.poll('lunch').result()).toMatchObject({
    voters: [first.identity!.client],
    counts: [{ votes: 0 }, { votes: 1 }],
  })
})

test('under rules without successors, a stolen voter is revoked and gets none', async () => {
  const { operator, voter } = await voterOf(7)
  await expect(
    operator.replaceClient(voter.identity!.client, { stolen: true, successor: new Keyring() }),
  ).rejects.toThrow(/is revoked, but .* would have a second ballot/)
})
