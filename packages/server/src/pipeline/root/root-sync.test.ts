import { RefusedError, silentLogger, systemClock, type TimedClock } from '@cipherlog/core'
import { entryKinds } from '@cipherlog/format'
import type { Ledger, Proposal } from '@cipherlog/machine'
import { describe, expect, it } from 'vitest'
import { RootSync, type RootSyncOptions } from './root-sync.ts'

const minute = 60_000
const locks = { size: 0 }

/** The leader of a group that synced with the root log `ageMs` ago, on a host whose clock is wrong. */
function leaderWith({
  ageMs,
  clockErrorMs = 0,
  hasEnded = false,
  treeSize = 10,
  registryNumber = 1,
}: {
  ageMs: number
  clockErrorMs?: number
  hasEnded?: boolean
  treeSize?: number
  registryNumber?: number
}) {
  const logTime = 1_700_000_000_000
  const asked: string[] = []
  let sleptMs = 0
  const clock: TimedClock = {
    now: () => logTime + clockErrorMs + sleptMs,
    monotonic: () => 5000,
    after: () => () => undefined,
  }
  const registry = { head: { number: 1 } }
  const signers = { sets: [{ set: { members: [] } }] }
  const ledger = {
    locks,
    logTime,
    role: { attestedAt: logTime - ageMs },
    registry,
    hasEnded,
    treeSize,
    signers,
    group: new Uint8Array(16),
  }
  const root = {
    registryNumber,
    orderOf: () => undefined,
    backupAttestation: () => Promise.resolve(undefined),
    attestation: () => {
      asked.push('attestation')
      return new Promise(() => undefined)
    },
  }
  const following = new RootSync({
    ledger: () => ledger as unknown as Ledger,
    root: root as unknown as RootSyncOptions['root'],
    move: { prepare: () => Promise.resolve(undefined), isFinished: () => true, finish: () => Promise.resolve() },
    isLeader: () => true,
    propose: () => Promise.resolve(),
    admit: () => {
      asked.push('admit')
      return Promise.resolve({ outcome: 'admitted', payload: new Uint8Array(0) })
    },
    clock,
    logger: silentLogger,
  })
  return {
    asked,
    following,
    sleep: (ms: number) => void (sleptMs += ms),
    async command(kind: number = entryKinds.commandBundle) {
      const proposal = { kind } as Proposal
      const args = [ledger, undefined, proposal] as unknown as Parameters<RootSync['admit']>
      void following.admit(...args)
      await Promise.resolve()
    },
  }
}

it.each([-10 * minute, 48_000, 10 * minute])(
  'a command does not wait for the root log because the host’s clock is wrong by %d ms',
  async (clockErrorMs) => {
    const { asked, command, following } = leaderWith({ ageMs: 1000, clockErrorMs })
    await command()
    following.tick()
    expect(asked).toEqual(['admit'])
  },
)

it.each([-10 * minute, 0, 10 * minute])(
  'the next attestation is fetched in time with a clock that is wrong by %d ms',
  async (clockErrorMs) => {
    const { asked, command, following } = leaderWith({ ageMs: 25_000, clockErrorMs })
    await command()
    following.tick()
    await expect.poll(() => asked).toEqual(['admit', 'attestation'])
  },
)

it('a command waits for a new attestation after the host has slept', async () => {
  const { asked, command, sleep } = leaderWith({ ageMs: 1000 })
  sleep(2 * minute)
  await command()
  await expect.poll(() => asked).toEqual(['attestation'])
})

it('a command for a group that has ended long ago waits for no attestation', async () => {
  const { asked, command } = leaderWith({ ageMs: 11 * minute, hasEnded: true })
  await command()
  expect(asked).toEqual(['admit'])
})

it('a group that has just been restored admits no command before it has the newest key events', async () => {
  const { asked, command } = leaderWith({ ageMs: 0, treeSize: 2, registryNumber: 4 })
  await command()
  await expect.poll(() => asked).toContain('attestation')
  expect(asked).not.toContain('admit')
})

it('a quarantine waits for no attestation, because a paused group cannot apply one', async () => {
  const { asked, command } = leaderWith({ ageMs: 11 * minute })
  await command(entryKinds.quarantine)
  expect(asked).toEqual(['admit'])
})

it('a command after a pause waits for a second attestation if the first was signed before the pause', async () => {
  const logTime = 1_700_000_000_000
  const ledger = {
    locks,
    logTime,
    role: { attestedAt: logTime - 10 * minute },
    registry: { head: { number: 1 } },
    hasEnded: false,
    signers: { sets: [{ set: { members: [] } }] },
    group: new Uint8Array(16),
  }
  const attestation = { batchRecord: new Uint8Array(9), tlogProof: 'proof', cosignersNumber: 1, registryNumber: 1 }
  const root = {
    registryNumber: 1,
    orderOf: () => undefined,
    backupAttestation: () => Promise.resolve(undefined),
    attestation: () => Promise.resolve(attestation),
    keyEvents: () => Promise.resolve([]),
  }
  let words = 0
  const following = new RootSync({
    ledger: () => ledger as unknown as Ledger,
    root: root as unknown as RootSyncOptions['root'],
    move: { prepare: () => Promise.resolve(undefined), isFinished: () => true, finish: () => Promise.resolve() },
    isLeader: () => true,
    propose: () => {
      if (++words === 2) ledger.role.attestedAt = logTime
      return Promise.resolve()
    },
    admit: () => Promise.resolve(ledger.role.attestedAt) as never,
    clock: systemClock,
    logger: silentLogger,
  })
  const args = [ledger, undefined, { kind: entryKinds.commandBundle }] as unknown as Parameters<RootSync['admit']>
  expect(await following.admit(...args)).toBe(logTime)
  expect(words).toBe(2)
})

it('a group leaves the joint configuration of its last move before it hands over', async () => {
  const asked: string[] = []
  const ledger = {
    locks,
    logTime: 1,
    hasEnded: false,
    group: new Uint8Array(16),
    registry: { head: { number: 1 } },
    signers: { sets: [{ set: { members: [] } }] },
    role: { attestedAt: 1, openOrder: { number: 2, change: { type: 'split', at: new Uint8Array(1) } } },
  }
  const following = new RootSync({
    ledger: () => ledger as unknown as Ledger,
    root: { registryNumber: 1 } as unknown as RootSyncOptions['root'],
    move: {
      prepare: () => Promise.resolve(undefined),
      isFinished: () => asked.includes('finish'),
      finish: async () => void asked.push('finish'),
    },
    isLeader: () => true,
    propose: async ({ kind }) => void asked.push(kind === entryKinds.handOver ? 'hand over' : 'something else'),
    clock: systemClock,
    logger: silentLogger,
  })
  following.tick()
  await new Promise((resolve) => setTimeout(resolve, 1))
  following.tick()
  await new Promise((resolve) => setTimeout(resolve, 1))
  expect(asked).toEqual(['finish', 'hand over'])
})

it.each([
  { role: { isMoving: true }, isRecorded: true },
  { role: { isMoving: false, attestedAt: 3_600_000 }, isRecorded: true },
  { role: { isMoving: false }, isRecorded: false },
])(
  'a refused attestation triggers a new root log record only during a move, or after one from the future: $role',
  async ({ role, isRecorded }) => {
    const group = new Uint8Array(16)
    const signers = { sets: [{ set: { members: [] } }] }
    const ledger = { locks, logTime: 0, role, registry: { head: { number: 1 } }, signers, group }
    const [recorded, failures]: [Uint8Array[], unknown[]] = [[], []]
    const root = {
      registryNumber: 2,
      orderOf: () => undefined,
      backupAttestation: () => Promise.reject(new RefusedError('ERR_GROUP_WORD', 'The attestation is not newer.')),
      recordSoon: (of: Uint8Array) => recorded.push(of),
    }
    new RootSync({
      ledger: () => ledger as unknown as Ledger,
      root: root as unknown as RootSyncOptions['root'],
      move: { prepare: () => Promise.resolve(undefined), isFinished: () => true, finish: () => Promise.resolve() },
      isLeader: () => true,
      propose: () => Promise.resolve(),
      clock: systemClock,
      logger: { ...silentLogger, debug: ({ err }) => void failures.push(err) },
    }).tick()
    await expect.poll(() => failures).toMatchObject([{ code: 'ERR_GROUP_WORD' }])
    expect(recorded).toEqual(isRecorded ? [group] : [])
  },
)

describe('a bundle that names a newer key event than its group has synced', () => {
  /** A group that has synced event 1. The root log has event 2. */
  function leader(clock = systemClock) {
    const ledger = {
      locks,
      logTime: 1,
      hasEnded: false,
      group: new Uint8Array(16),
      registry: { head: { number: 1 } },
      role: { attestedAt: 1 },
      signers: { sets: [{ set: { members: [] } }] },
    }
    const attestation = { batchRecord: new Uint8Array(9), tlogProof: 'proof', cosignersNumber: 1, registryNumber: 2 }
    let failures = 1
    const following = new RootSync({
      ledger: () => ledger as unknown as Ledger,
      root: {
        registryNumber: 2,
        orderOf: () => undefined,
        backupAttestation: () => Promise.resolve(undefined),
        // The first time the event is not published yet.
        attestation: () => (failures-- > 0 ? Promise.reject(new Error('not published')) : Promise.resolve(attestation)),
        keyEvents: () => Promise.resolve([]),
      } as unknown as RootSyncOptions['root'],
      move: { prepare: () => Promise.resolve(undefined), isFinished: () => true, finish: () => Promise.resolve() },
      isLeader: () => true,
      propose: () => {
        ledger.registry.head.number = 2
        return Promise.resolve()
      },
      admit: (_ledger, _verifier, { signed: [registry] }) =>
        registry! <= ledger.registry.head.number
          ? (Promise.resolve('admitted') as never)
          : Promise.reject(new RefusedError('ERR_REGISTRY_AHEAD', 'Too new.', { details: { registry } })),
      clock,
      logger: silentLogger,
    })
    return (registry: number) => {
      const proposal = { kind: entryKinds.commandBundle, signed: Uint8Array.of(registry) }
      return following.admit(...([ledger, undefined, proposal] as unknown as Parameters<RootSync['admit']>))
    }
  }

  it('waits until the group has synced that event', async () => {
    expect(await leader()(2)).toBe('admitted')
  })

  it('is refused at once if the root log has no such event', async () => {
    const neverWakes = { ...systemClock, after: () => expect.fail('it waits') }
    await expect(leader(neverWakes)(3)).rejects.toMatchObject({ code: 'ERR_REGISTRY_AHEAD' })
  })
})

it('the right group of a merge waits up to ten minutes for the left group to finish copying from its previous merge', () => {
  const right = new Uint8Array(16).fill(2)
  const answersAfter = (steps: readonly { readonly ms: number; readonly isCopying: boolean }[]): number[] => {
    let now = steps[0]!
    const proposed: Proposal[] = []
    const ledger = {
      locks,
      logTime: 1,
      registry: { head: { number: 1 } },
      group: right,
      signers: { sets: [{ set: { members: [] } }] },
      role: { attestedAt: Infinity, openOrder: { number: 7, change: { type: 'merge', with: right } } },
    }
    const root = { registryNumber: 1, isLeftCopying: () => now.isCopying }
    const following = new RootSync({
      ledger: () => ledger as unknown as Ledger,
      root: root as unknown as RootSyncOptions['root'],
      move: { prepare: () => Promise.resolve(undefined), isFinished: () => true, finish: () => Promise.resolve() },
      isLeader: () => true,
      propose: (proposal) => Promise.resolve(proposed.push(proposal)),
      clock: { now: () => now.ms, monotonic: () => now.ms, after: () => () => undefined },
      logger: silentLogger,
    })
    return steps.map((step) => {
      now = step
      following.tick()
      return proposed.filter(({ kind }) => kind === entryKinds.handOver).length
    })
  }
  const copying = (ms: number) => ({ ms, isCopying: true })
  expect(answersAfter([copying(0), copying(minute), { ms: 2 * minute, isCopying: false }])).toEqual([0, 0, 1])
  expect(answersAfter([copying(0), copying(9 * minute), copying(11 * minute)])).toEqual([0, 0, 1])
})
