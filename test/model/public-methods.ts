/** The public methods of the SDK and the operator, and the reasons why some of them have no operation in the model. */
import { Cipherlog } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { AppendLog } from '../../packages/client/src/values/append-log.ts'
import { Counter } from '../../packages/client/src/sums/counter.ts'
import { Files } from '../../packages/client/src/files/files.ts'
import { Kv } from '../../packages/client/src/values/kv.ts'
import { LocalView } from '../../packages/client/src/views/local-view.ts'
import { LowLevel } from '../../packages/client/src/low-level.ts'
import { Machine } from '../../packages/client/src/values/machine.ts'
import { Poll } from '../../packages/client/src/polls/poll.ts'
import { Replicated } from '../../packages/client/src/replicate/replicated.ts'
import { Statistics } from '../../packages/client/src/statistics/statistics.ts'
import { Vector } from '../../packages/client/src/sums/vector.ts'

const classes = {
  Cipherlog,
  Kv,
  Files,
  AppendLog,
  Counter,
  Vector,
  Statistics,
  Poll,
  Machine,
  Replicated,
  LocalView,
  LowLevel,
  Operator,
}

const reasons: Readonly<Record<string, readonly string[]>> = {
  'It is internal, and serves only copies from a saved state (merging/sync.test.ts).': ['Kv.isGone'],
  'It builds bundles by hand, in order to test what honest clients never send (verdicts.test.ts).': [
    'LowLevel.sealPut',
    'LowLevel.sealAppend',
    'LowLevel.sealBundle',
    'LowLevel.proposeBundle',
    'Counter.sealAdd',
  ],
  'It is needed only if a restore has more erasures than a group start can list (long/restored-erasures.test.ts).': [
    'LowLevel.eraseBlinded',
  ],
  'It only adds a leaf, which no read shows. `cluster add` needs one right after a restore.': ['LowLevel.openSession'],
  'It changes who may sign events, which no read of an application shows (operators.test.ts).': [
    'Operator.setOperators',
    'Operator.recoverOperators',
    'Operator.refuseOperators',
  ],
  'It lists nodes for automatic placement, which has a simulator of its own (group-nodes.test.ts).': [
    'Operator.addNode',
    'Operator.setZone',
    'Operator.retireNode',
  ],
  'It needs an entry at which replicas stop, which only the simulator can make (simulation.test.ts).': [
    'Operator.quarantine',
  ],
  'It uploads a real circuit; the model registers one with a trapdoor by the same event (promises/stock.test.ts).': [
    'Operator.registerCircuit',
  ],
  'The model has one guest with fixed rights, who joins by an invitation (granted-reads.test.ts).': [
    'Operator.addClient',
  ],
}

export const excused: readonly string[] = Object.values(reasons).flat()

export const publicMethods: readonly string[] = Object.entries(classes).flatMap(([name, { prototype }]) =>
  Object.entries(Object.getOwnPropertyDescriptors(prototype))
    .filter(([method, { value }]) => method !== 'constructor' && typeof value === 'function')
    .map(([method]) => `${name}.${method}`),
)

/** @returns the methods that are called from now on. */
export function recordCalls(): ReadonlySet<string> {
  const called = new Set<string>()
  for (const name of publicMethods) {
    const [owner, method] = name.split('.') as [keyof typeof classes, string]
    const { prototype } = classes[owner]
    const original = Reflect.get(prototype, method) as (...args: unknown[]) => unknown
    Reflect.set(prototype, method, function (this: unknown, ...args: unknown[]) {
      called.add(name)
      return original.apply(this, args)
    })
  }
  return called
}
