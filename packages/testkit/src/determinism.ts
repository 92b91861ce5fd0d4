/** Looks for ways in which an application's state machine could decide differently on two replicas. */
import { isDeepStrictEqual } from 'node:util'
import { emptyBytes, encode, fromHex, refuseUnknownOptions } from '@cipherlog/core'
import { verdicts } from '@cipherlog/format'
import {
  lossInJson,
  machineCall,
  runCall,
  toJson,
  type MachineDefinition,
  type MachineRecord,
} from '@cipherlog/registry'

export interface SampleCall {
  readonly op: string
  readonly args?: unknown
  /** The caller's id in hex. Default: zeros. */
  readonly client?: string
  /** The log time in milliseconds. Default: 0. */
  readonly time?: number
}

type Source = readonly [label: string, owner: object, key: string]

const methodsOf = (label: string, owner: object, pattern: RegExp): Source[] =>
  Object.getOwnPropertyNames(owner).flatMap((key) => (pattern.test(key) ? [[label, owner, key] as const] : []))

/** Functions whose results differ between hosts or moments. */
const sources: readonly Source[] = [
  ['Date.now()', Date, 'now'],
  ['Date()', globalThis, 'Date'],
  ...methodsOf('the time zone', Date.prototype, /^[gs]et(?!UTC|Time$|Milli)|^to(Date|Time)?String$/),
  ['Math.random()', Math, 'random'],
  ['performance.now()', performance, 'now'],
  ['process.hrtime.bigint()', process.hrtime, 'bigint'],
  ['crypto.randomUUID()', crypto, 'randomUUID'],
  ['crypto.getRandomValues()', crypto, 'getRandomValues'],
  ...[String, Number, BigInt, Date].flatMap(({ prototype }) => methodsOf('the locale', prototype, /locale/i)),
  ...methodsOf('the locale', Intl, /^[A-Z]/),
]

/**
 * Applies the calls to one name in order, and then runs each again on the same state, in reverse order. It reports calls
 * that use a clock, randomness, the locale or the time zone, calls whose two outcomes differ, and states that JSON changes.
 * It sees only the code that these calls reach. It runs without isolation, so it hangs in an endless loop, and it does not report a
 * throw, a refusal or the use of Node's globals.
 * @returns a sentence for each problem.
 * @throws RangeError if a call names no operation of the machine.
 */
export function findNondeterminism(definition: MachineDefinition, calls: readonly SampleCall[]): string[] {
  refuseUnknownOptions('findNondeterminism', calls, { op: true, args: true, client: true, time: true })
  const problems = new Set<string>()
  const none: MachineRecord = [emptyBytes, emptyBytes]
  let record = none
  const runs = calls.map(({ op, args, client = '00'.repeat(16), time = 0 }, i) => {
    if (!Object.hasOwn(definition.operations, op)) throw new RangeError(`the machine has no operation ${op}`)
    const sealed = definition.operations[op]!.seals === true ? new Uint8Array(32) : record[1]
    const head = { op, args: encode(machineCall, [record, toJson(args), sealed]) }
    const report = (problem: string) => void problems.add(`Call ${i + 1} (${op}) ${problem}.`)
    const operation = definition.operations[op]!
    const apply: typeof operation.apply = (...inputs) => {
      const outcome = operation.apply(...inputs)
      const loss = 'state' in outcome ? lossInJson(outcome.state, 'state') : undefined
      if (loss !== undefined) report(`returns what JSON cannot hold: ${loss}`)
      return outcome
    }
    const checked = { ...definition, operations: { [op]: { ...operation, apply } } }
    const run = () => watched(() => runCall(checked, head, fromHex(client), time), report)
    const first = run()
    if (first.verdict === verdicts.applied) record = first.record ?? none
    return { run, first, report }
  })
  for (const { run, first, report } of runs.reverse()) {
    if (!isDeepStrictEqual(run(), first)) report('has two outcomes for the same state and arguments')
  }
  return [...problems]
}

/** `run` is synchronous, so no other code sees the replaced functions. */
function watched<T>(run: () => T, report: (problem: string) => void): T {
  const undo = sources.map(([label, owner, key]) => {
    const own = Object.getOwnPropertyDescriptor(owner, key)
    const value = new Proxy(Reflect.get(owner, key) as () => unknown, {
      apply(target, self, args) {
        report(`uses ${label}`)
        return Reflect.apply(target, self, args) as unknown
      },
      construct(target, args) {
        if (key !== 'Date') report(`uses ${label}`)
        else if (args.length === 0) report('uses new Date()')
        // A timestamp is harmless, but a year and a month are local.
        else if (args.length > 1) report('uses the time zone')
        return Reflect.construct(target, args) as object
      },
    })
    Object.defineProperty(owner, key, { value, configurable: true, writable: true })
    return () => (own === undefined ? Reflect.deleteProperty(owner, key) : Reflect.defineProperty(owner, key, own))
  })
  try {
    return run()
  } finally {
    for (const restore of undo) restore()
  }
}
