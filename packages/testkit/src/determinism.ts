/** Looks for ways in which an application's state machine could decide differently on two replicas. */
import { isDeepStrictEqual } from 'node:util'
import { emptyBytes, encode, fromHex } from '@cipherlog/core'
import { verdicts } from '@cipherlog/format'
import { machineCall, runCall, toJson, type MachineDefinition, type MachineRecord } from '@cipherlog/registry'

export interface SampleCall {
  readonly op: string
  readonly args?: unknown
  /** The caller's id in hex. Default: zeros. */
  readonly client?: string
  /** The log time in milliseconds. Default: 0. */
  readonly time?: number
}

/** Functions whose results differ between hosts or moments. */
const sources: readonly (readonly [label: string, owner: object, key: string])[] = [
  ['Date.now()', Date, 'now'],
  ['Date()', globalThis, 'Date'],
  ['the time zone', Date.prototype, 'getHours'],
  ['the time zone', Date.prototype, 'getDate'],
  ['the time zone', Date.prototype, 'getDay'],
  ['the time zone', Date.prototype, 'getTimezoneOffset'],
  ['Math.random()', Math, 'random'],
  ['performance.now()', performance, 'now'],
  ['crypto.randomUUID()', crypto, 'randomUUID'],
  ['crypto.getRandomValues()', crypto, 'getRandomValues'],
  ['the locale', String.prototype, 'localeCompare'],
  ['the locale', Number.prototype, 'toLocaleString'],
  ['the locale', Date.prototype, 'toLocaleString'],
]

/**
 * Applies the calls to one name in order, and then runs each again on the same state, in reverse order. It reports calls
 * that use a clock, randomness, the locale or the time zone, and calls whose two outcomes differ. It sees only the code
 * that these calls reach.
 * @returns a sentence for each problem.
 * @throws RangeError if a call names no operation of the machine.
 */
export function findNondeterminism(definition: MachineDefinition, calls: readonly SampleCall[]): string[] {
  const problems = new Set<string>()
  const none: MachineRecord = [emptyBytes, emptyBytes]
  let record = none
  const runs = calls.map(({ op, args, client = '00'.repeat(16), time = 0 }, i) => {
    if (!Object.hasOwn(definition.operations, op)) throw new RangeError(`the machine has no operation ${op}`)
    const sealed = definition.operations[op]!.seals === true ? new Uint8Array(32) : record[1]
    const head = { op, args: encode(machineCall, [record, toJson(args), sealed]) }
    const report = (problem: string) => void problems.add(`Call ${i + 1} (${op}) ${problem}.`)
    const run = () => watched(() => runCall(definition, head, fromHex(client), time), report)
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
        // A date of a given time is harmless.
        if (args.length === 0) report(`uses new ${label}`)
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
