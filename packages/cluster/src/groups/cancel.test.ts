import type { Cipherlog } from '@cipherlog/client'
import { fromHex, systemClock } from '@cipherlog/core'
import { expect, test } from 'vitest'
import type { MoveReports } from '../members/admin.ts'
import { cancelMove } from './cancel.ts'

const [group, ada, ben, cleo] = ['01', '0a', '0b', '0c'].map((id) => id.repeat(16)) as [string, string, string, string]
const change = { type: 'move', comes: fromHex(cleo), goes: fromHex(ada) }

/** The cluster at one poll. Without a stage the group has no leader. */
interface Moment extends Partial<Omit<MoveReports, 'leader'>> {
  readonly open?: { readonly number: number; readonly change: object }
  readonly members?: readonly string[]
  readonly stage?: string
  readonly order?: number
}

const open = { number: 7, change }
const copying: Moment = { open, stage: 'copying' }

/** Cancels while the cluster passes through these moments, and stays at the last. */
function cancel(...moments: readonly Moment[]) {
  let polls = 0
  const cancelled: number[] = []
  const now = (): Moment => moments[Math.min(polls, moments.length) - 1]!
  const renew = async () => {
    polls++
    const { open: order, members = [ada, ben] } = now()
    const listed = members.map((peerId) => ({ peerId: fromHex(peerId) }))
    return { entries: [{ group: fromHex(group), order, members: { members: listed } }] }
  }
  const admin = {
    cancelMove: async (_: Uint8Array, order: number) => void cancelled.push(order),
    async moveReports() {
      const { stage, order = 7, holders = [ada, ben], answered = [ada, ben, cleo] } = now()
      const peers = stage?.startsWith('declin') === true ? {} : { comes: cleo, goes: ada }
      return { leader: stage && { stage, order, ...peers }, holders, answered } as MoveReports
    },
  }
  const clock = { ...systemClock, monotonic: () => polls * 10_000 }
  const log = { view: { logs: { renew } } } as unknown as Cipherlog
  const output = { progress() {} }
  const after: typeof clock.after = (_ms, run) => systemClock.after(0, run)
  const result = cancelMove(output, admin, log, { group }, { ...clock, after })
  return { result, cancelled, polls: () => polls }
}

test('repeats the cancellation through a change of leader, and ends only when the learner and its copy are gone', async () => {
  const held: Moment = { stage: 'declined', holders: [ada, ben, cleo] }
  const { result, cancelled, polls } = cancel(copying, { open }, copying, { stage: 'declining' }, held, {
    stage: 'declined',
  })
  await expect(result).resolves.toEqual({ group, order: 7, members: [ada, ben], wasMoving: true, warnings: [] })
  expect([cancelled, polls()]).toEqual([[7, 7, 7], 6])
})

test('warns if the new node does not confirm that its copy is gone', async () => {
  const { warnings } = await cancel(copying, { stage: 'declined', answered: [ada, ben] }).result
  expect(warnings).toEqual([expect.stringContaining(`Node ${cleo} has not confirmed`)])
})

test.each<[string, Moment[]]>([
  ['the new node has begun to vote', [copying, { open, stage: 'switching' }]],
  ['the directory has the new members', [copying, { members: [ben, cleo] }]],
  ['the move ended before the command began', [{ members: [ben, cleo], stage: 'done' }]],
])('says how to move back if %s', async (_, moments) => {
  await expect(cancel(...moments).result).rejects.toThrow(`groups move ${group} --from ${cleo} --to ${ada}`)
})

test('does not cancel a later move to the same node, and does not call that a rollback', async () => {
  const { result, cancelled } = cancel(copying, { open: { number: 8, change }, stage: 'copying', order: 8 })
  await expect(result).rejects.toThrow('groups pause')
  expect(cancelled).toEqual([7])
})

test.each<[string, Moment, RegExp]>([
  ['has never moved', { stage: 'none', order: 0 }, /never moved/],
  ['is splitting', { open: { number: 7, change: { type: 'split' } }, stage: 'none' }, /only a move/],
])('changes nothing if the group %s', async (_, moment, message) => {
  const { result, cancelled } = cancel(moment)
  await expect(result).rejects.toThrow(message)
  expect(cancelled).toEqual([])
})

test('fails if no leader takes the cancellation', async () => {
  const timeout = { code: 'ERR_TIMEOUT', message: expect.stringContaining('no leader') as string }
  await expect(cancel({ open }).result).rejects.toMatchObject(timeout)
})
