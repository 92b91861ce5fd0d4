/** Plays each use of the SDK that makes a call, beside a replica that tells one lie about that call. */
import { setTimeout as sleep } from 'node:timers/promises'
import { errorCode, NotLeaderError, Semaphore } from '@cipherlog/core'
import { dialThrough, methods, Recording, type Call, type Lie, type Method } from './lies.ts'
import { uses } from './uses.ts'
import { startWorld, type World } from './world.ts'

/** Errors that report a fact to the application. No fact of this kind is true here. */
const conclusions =
  /RESTORED|GENERATION|ROLLED_BACK|SPLIT_VIEW|ERASED|MACHINE_|VERIFY_(FILE|ANSWER|NAME)|OPEN_|KEY_MISSING/
/** The honest replicas answer this much later, so that the faulty one is part of each quorum. */
const honestMs = 20
/** Most of a turn is spent waiting. */
const lanes = 4

export class Stage {
  readonly world: World
  readonly #earlier = new Recording()
  /** The uses that make each call. */
  readonly #callers = new Map(methods.map((method) => [method, new Set<string>()]))
  readonly #freeLanes = Array.from({ length: lanes }, (_, lane) => lane)
  readonly #turns = new Semaphore(lanes)
  #number = 0

  private constructor(world: World) {
    this.world = world
  }

  static async start(): Promise<Stage> {
    const stage = new Stage(await startWorld())
    await Promise.all(
      Object.keys(uses).map((use) => stage.#turn(use, false, (call, send) => stage.#earlier.record(call, send))),
    )
    await stage.world.moveOn()
    const honestly = async (use: string) => {
      const check = await stage.#turn(use, false, (call, send) => {
        stage.#callers.get(call.method)!.add(use)
        return send(call)
      })
      check()
    }
    await Promise.all(Object.keys(uses).map(honestly))
    return stage
  }

  /** @returns the promises that were broken, and how often the replica has lied. */
  async play(
    method: Method,
    lie: Lie,
    pick = (callers: string[]) => callers,
  ): Promise<{ broken: string[]; lies: number }> {
    const result = { broken: new Array<string>(), lies: 0 }
    const knowledge = { groups: this.world.groups, earlier: this.#earlier }
    const playOne = async (use: string): Promise<void> => {
      let faulty: string | undefined
      const mayOmit = lie.kind !== 'refusal'
      /** A faulty leader can stop all writes, so the faulty replica is one that only poses as the leader. */
      const propose = async (call: Call, send: (call: Call) => unknown): Promise<unknown> => {
        const { role } = (await send({ ...call, method: 'status', args: [] })) as { role: string }
        // An election sends the client to another replica, even if it has found the leader at once.
        if (role === 'leader' && faulty === undefined) throw new NotLeaderError(undefined)
        if (role === 'leader' || call.address !== (faulty ??= call.address)) return send(call)
        result.lies++
        return lie.answer(call, send, knowledge)
      }
      try {
        const check = await this.#turn(use, mayOmit, (call, send) => {
          if (call.method !== method) return send(call)
          if (method === 'propose') return propose(call, send)
          if (call.address !== (faulty ??= call.address)) return later(call, send)
          result.lies++
          return lie.answer(call, send, knowledge)
        })
        check()
      } catch (error) {
        const code = errorCode(error)
        const mayFail = mayOmit && (uses[use]!.mustSucceed !== true || method === 'propose')
        if (code === undefined || conclusions.test(code) || !mayFail)
          result.broken.push(`${use}, if ${method} ${lie.name}: ${code ?? ''} ${(error as Error).message}`)
      }
    }
    await Promise.all(pick([...this.#callers.get(method)!]).map(playOne))
    return result
  }

  #turn(use: string, mayOmit: boolean, around: Parameters<typeof dialThrough>[0]): Promise<() => void> {
    return this.#turns.take(async () => {
      const turn = { world: this.world, number: ++this.#number, lane: this.#freeLanes.pop()!, mayOmit }
      const { endpoints } = this.world.cluster
      let isReady = false
      // Each replica comes first in its turn, so that followers are asked too.
      const rotated = endpoints.map((_, i) => endpoints[(i + turn.number) % endpoints.length]!)
      try {
        await using handle = await this.world.connect(
          dialThrough((call, send) => (isReady ? around(call, send) : send(call))),
          rotated,
          uses[use]!.isFromSecret,
        )
        // An old answer can be noticed only by a handle that has verified a newer checkpoint.
        if (mayOmit) for (const { view } of await handle.view.logs.newestOf(undefined)) await view.refresh()
        isReady = true
        return await uses[use]!.run(handle, turn)
      } finally {
        this.#freeLanes.push(turn.lane)
      }
    })
  }
}

function later(call: Call, send: (call: Call) => unknown): unknown {
  return call.method === 'watch' || call.method === 'readLeaves' ? send(call) : sleep(honestMs).then(() => send(call))
}
