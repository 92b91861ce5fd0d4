/** The faults and operations during which pauses are measured. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Store } from './application.ts'

/** Three running nodes, numbered from 0. */
export interface System {
  readonly store: Store
  readonly leader: number
  signal(node: number, signal: NodeJS.Signals): void
  /** Sends SIGTERM, and waits for the end of the process. */
  stop(node: number): Promise<void>
  /** Resolves once the next node may be stopped. */
  restart(node: number): Promise<void>
  /** Drops everything between a node and its peers. */
  isolate(node: number): void
  add(): Promise<unknown>
  backUp(): Promise<unknown>
}

/** The parts of a system that only some events need. */
export interface Needs {
  readonly relays?: boolean
  readonly disk?: 'full' | 'hangs'
}

export interface Event<S> extends Needs {
  /** Runs before the application starts. */
  readonly prepare?: (system: S) => Promise<unknown>
  readonly run: (system: S) => Promise<unknown>
}

/** A fault is never mended. The measurement goes on for this long, and then until every call has returned. */
const faultMs = 6_000

export const fault = <S>(begin: (system: S) => unknown, needs: Needs = {}): Event<S> => ({
  ...needs,
  run: (system) => Promise.all([begin(system), sleep(faultMs)]),
})

/** The events that etcd has too. */
export const commonEvents: Readonly<Record<string, Event<System>>> = {
  none: fault(() => {}),
  'rolling-restart': {
    async run(system) {
      for (const node of [0, 1, 2]) {
        await system.stop(node)
        await system.restart(node)
      }
    },
  },
  'stopped-leader': fault((system) => system.stop(system.leader)),
  'killed-leader': fault((system) => system.signal(system.leader, 'SIGKILL')),
  'frozen-leader': fault((system) => system.signal(system.leader, 'SIGSTOP')),
  'frozen-follower': fault((system) => system.signal((system.leader + 1) % 3, 'SIGSTOP')),
  'cut-off-leader': fault((system) => system.isolate(system.leader), { relays: true }),
  add: { run: (system) => system.add() },
  backup: { run: (system) => system.backUp() },
}
