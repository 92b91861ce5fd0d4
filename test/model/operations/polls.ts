/** Polls. Three people vote, and any two of them open a poll. `me` is the client of the handles. */
import assert from 'node:assert/strict'
import { Cipherlog, Keyring } from '@cipherlog/client'
import { beginTrusteesKey, contributeToTrusteesKey, Operator, requestToJoin } from '@cipherlog/operator'
import { pollsSince } from '@cipherlog/registry'
import { ballotsMin, pollOptions, threshold } from '../poll-model.ts'
import type { Handle, Scene } from '../scene.ts'
import { cluster } from './cluster.ts'
import { codeOf, hourMs, oneOf, operation, skipped, type Taken } from './operation.ts'

const people = ['me', 'ana', 'ben'] as const
type Person = (typeof people)[number]

const person = oneOf(...people)
const choice = oneOf(...pollOptions)
const own = oneOf<Handle>('veteran', 'fresh', 'admin')
const grant = { namespaces: '*', operations: ['vote', 'open'] }

export const polls = {
  /** The poll closes with the next `wait`. */
  newPoll: operation('alone', 2, { voter: person, choice }, async (scene, step) => {
    if (await createPoll(scene)) await vote(scene, { ...step, by: 'veteran' })
  }),

  vote: operation('write', 6, { by: own, voter: person, choice }, vote),

  openPoll: operation(
    'alone',
    4,
    { by: own, trustees: oneOf<Person[]>(['ana'], ['me', 'ben'], ['ben', 'ana']), waits: oneOf(true, true, false) },
    async (scene, { by, trustees, waits }) => {
      const { model } = scene
      const { poll } = model.stored
      if (poll === undefined) return skipped
      if (waits && model.hour < poll.closesAt) await cluster.wait.run(scene, { hours: 2 })
      for (const trustee of trustees) {
        const expected = model.polls.open(poll, trustee, model.hour)
        assert.deepEqual(await actingAs(scene, trustee, by, opening(poll.name)), expected, 'the opening of a poll')
      }
      // A trustee's keyring remembers which polls it has opened.
      scene.safe.renew()
      await checkPoll(scene, await scene.handle(by))
    },
  ),
}

/** The newest poll has the model's result, or lacks as many shares as there. */
export async function checkPoll({ model }: Scene, log: Cipherlog): Promise<void> {
  const { poll } = model.stored
  if (poll === undefined) return
  assert.deepEqual((await log.poll(poll.name).info()).options, pollOptions, 'the options of a poll')
  const found = await log
    .poll(poll.name)
    .result()
    .then(
      ({ ballots, counts }) => ({ ballots, votes: counts.map(({ votes }) => votes) }),
      (error: unknown) => {
        if (codeOf(error) !== 'ERR_POLL_NOT_OPENED') throw error
        const { ballots, sharesMissing } = (error as { details: Record<string, number> }).details
        return { ballots, sharesMissing }
      },
    )
  assert.deepEqual(found, model.polls.result(poll), 'the result of a poll')
}

async function vote(scene: Scene, step: { by: Handle; voter: Person; choice: string }): Taken {
  const { model } = scene
  const { poll } = model.stored
  if (poll === undefined) return skipped
  const found = await actingAs(scene, step.voter, step.by, (log) =>
    log
      .poll(poll.name)
      .vote([step.choice])
      .then(({ verdict }) => verdict, codeOrThrow),
  )
  assert.equal(found, model.polls.vote(poll, step.voter, step.choice, model.hour), 'the verdict of a ballot')
}

function opening(name: string): (log: Cipherlog) => Promise<object | string> {
  return (log) =>
    log
      .poll(name)
      .open()
      .then(({ ballots, sharesMissing }) => ({ ballots, sharesMissing }), codeOrThrow)
}

/** @returns false if the rules know no polls. */
async function createPoll(scene: Scene): Promise<boolean> {
  const { model } = scene
  const admin = await scene.handle('admin')
  const poll = { name: `poll-${scene.next()}`, options: pollOptions, closesAt: Date.now() + hourMs, ballotsMin }
  const create = (keyset: Uint8Array) =>
    new Operator(admin, { onWarning: scene.safe.heed }).createPoll({ ...poll, keyset })
  if ((await admin.view.refresh()).registry.rulesVersion < pollsSince) {
    await assert.rejects(create(new Uint8Array(16)), { code: 'ERR_POLICY_RULES' })
    return false
  }
  await create((model.stored.trusteesKeyset ??= await createKey(scene, admin)))
  model.stored.poll = { name: poll.name, closesAt: model.hour + 1, ballots: [], openedBy: [] }
  return true
}

/** A restore can lose the key and its trustees, who then join again with the keyrings that they have. */
async function createKey(scene: Scene, admin: Cipherlog): Promise<Uint8Array> {
  const operator = new Operator(admin, { onWarning: scene.safe.heed })
  const me = admin.view.current.registry.client(admin.identity!.client)!
  await operator.setGrants(me.id, [...me.grants, grant])
  const trustees = [me.id]
  for (const name of people.slice(1)) {
    const keyring = scene.kept.keyrings.get(name) ?? new Keyring()
    scene.kept.keyrings.set(name, keyring)
    trustees.push((await operator.invite(await requestToJoin(keyring, admin.cluster), { grants: [grant] })).client)
  }
  let { text } = await beginTrusteesKey(admin, { trustees, threshold })
  for (const name of [...people, ...people.slice(0, -1)]) {
    ;({ text } = await actingAs(scene, name, 'admin', (log) => contributeToTrusteesKey(log, text)))
  }
  // The manual tells trustees to back up their keyrings, because no kit has their shares.
  scene.safe.renew()
  return (await operator.createTrusteesKeyset(text)).keyset
}

async function actingAs<T>(scene: Scene, name: Person, by: Handle, act: (log: Cipherlog) => Promise<T>): Promise<T> {
  const handle = await scene.handle(by)
  if (name === 'me') return act(handle)
  const { trustPolicy, replicas } = handle
  const keyring = scene.kept.keyrings.get(name)!
  const log = await Cipherlog.connect({
    endpoints: replicas.addresses,
    trustPolicy,
    keyring,
    dial: scene.cluster.wire.dial,
  })
  return act(log).finally(() => log.close())
}

/** The code of an answer that the model can predict. */
function codeOrThrow(error: unknown): string {
  const code = codeOf(error) ?? ''
  if (/^ERR_(REJECTED|POLL)_/.test(code)) return code
  throw error
}
