/**
 * Every way in which one replica can answer a call without forging anything: it refuses, stays silent, or gives a true answer
 * for another log or an earlier time. The calls come from the protobuf schema, and the codes from docs/ERRORS.md.
 */
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { create } from '@bufbuild/protobuf'
import { CipherlogService, ErrorDetailSchema, fromErrorDetail } from '@cipherlog/api'
import type { Connection, Dial } from '@cipherlog/client'
import { CipherlogError, toHex } from '@cipherlog/core'
import { nodeDial } from '../../../packages/client/src/node/node-connection.ts'

export type Method = Exclude<keyof Connection, 'peerKey' | 'isOpen' | 'line' | 'cancelReads' | 'close' | 'inGroup'>

/** A call that is added to the schema fails the type check until it has a line here. */
const methodsOf: Record<keyof typeof CipherlogService.method, readonly Method[]> = {
  propose: ['propose'],
  proposeStream: ['propose'],
  status: ['status'],
  getKeyEvents: ['keyEvents'],
  getCheckpoint: ['checkpoint'],
  getGroups: ['groups'],
  getReceipt: ['receipt', 'newestReceipt'],
  getLeaf: ['leaf'],
  // The SDK reads even one value with GetValues.
  getValue: [],
  getValues: ['values'],
  getValuesStream: ['values', 'list', 'newestReceipt', 'confirmLeaves'],
  listValues: ['list'],
  confirmValues: ['confirm'],
  confirmLeaves: ['confirmLeaves'],
  getHistory: ['history'],
  getCell: ['cell'],
  listCells: ['cells'],
  getEnvelope: ['envelope'],
  getEnvelopes: ['envelopesById'],
  listEnvelopes: ['envelopes'],
  getErasures: ['erasures'],
  getSession: ['session'],
  findEnvelope: ['findEnvelope'],
  findLeaves: ['findLeaves'],
  findCommand: ['findCommand'],
  watch: ['watch'],
  readLeaves: ['readLeaves'],
}

/** Tiles travel as plain HTTP. */
export const methods: readonly Method[] = [
  ...new Set(CipherlogService.methods.flatMap(({ localName }) => methodsOf[localName as keyof typeof methodsOf])),
  'tile',
]

export interface Call {
  readonly address: string
  readonly method: Method
  readonly args: readonly unknown[]
  /** Undefined for the root log. */
  readonly group: Uint8Array | undefined
}

/** Makes a call at the same replica. A stream comes as an async iterable. */
type Send = (call: Call) => unknown

/** The facts that the faulty replica has beside its present state. */
export interface Knowledge {
  readonly groups: readonly Uint8Array[]
  readonly earlier: Recording
}

export interface Lie {
  readonly name: string
  readonly kind: 'refusal' | 'silence' | 'truth'
  answer(call: Call, send: Send, knowledge: Knowledge): unknown
}

const isStream = (method: Method): boolean => method === 'watch' || method === 'readLeaves'

/** A stream of these leaves. It then waits for `end`. */
async function* streamOf(leaves: readonly unknown[], end?: () => Promise<unknown>): AsyncGenerator {
  yield* leaves
  await end?.()
}

const untilAborted = ({ args }: Call) =>
  new Promise((resolve) => {
    const signal = args[1] as AbortSignal
    if (signal.aborted) resolve(undefined)
    else signal.addEventListener('abort', resolve)
  })

const errorOf = (code: string, refused: boolean) =>
  fromErrorDetail(
    // These details make a code count as the loss of a grant, as a lack of room, or as a namespace that is unknown.
    create(ErrorDetailSchema, { code, refused, message: 'A lie.', details: { reason: 'grant', limit: 'watches' } }),
  )

export const refusal = (code: string, refused = false): Lie => ({
  name: `${refused ? 'refuses' : 'fails'} with ${code}`,
  kind: 'refusal',
  answer({ method }) {
    const fail = () => Promise.reject(errorOf(code, refused))
    return isStream(method) ? streamOf([], fail) : fail()
  },
})

/** One for each documented code and class that reaches the SDK as a different error. */
export function refusals(): Lie[] {
  const page = readFileSync(new URL('../../../docs/ERRORS.md', import.meta.url), 'utf8')
  const distinct = new Map<string, Lie>()
  for (const [, code, classes] of page.matchAll(/^\| `(ERR_\w+)` \| ([^|]+)/gm)) {
    // A refusal of a proposal has one class. Other codes are sent with both.
    for (const refused of classes!.trim() === 'RefusedError' ? [true] : [false, true]) {
      const { name, code: arrived } = errorOf(code!, refused)
      distinct.set(`${name} ${arrived}`, refusal(code!, refused))
    }
  }
  return [...distinct.values()]
}

/** The transport gives up after 20 s. Here that time is shorter, so that a run does not take a day. */
const silentMs = 2500

/** A receipt and a leaf name their log by an argument, and a stream by a field. */
function inGenerationZero(call: Call): Call {
  const [first, second, ...rest] = call.args
  if (call.method === 'receipt') return { ...call, args: [first, second, 0] }
  if (call.method === 'leaf') return { ...call, args: [first, 0, ...rest] }
  if (isStream(call.method)) return { ...call, args: [{ ...(first as object), generation: 0 }, second, ...rest] }
  return { ...call, group: undefined }
}

export const otherLies: readonly Lie[] = [
  {
    name: 'stays silent',
    kind: 'silence',
    answer: (call) =>
      isStream(call.method)
        ? streamOf([], () => untilAborted(call))
        : sleep(silentMs).then(() => Promise.reject(new CipherlogError('ERR_TIMEOUT', 'No answer came in time.'))),
  },
  {
    name: 'answers for the log before the groups',
    kind: 'truth',
    answer: (call, send) => send(inGenerationZero(call)),
  },
  {
    name: 'answers for another group',
    kind: 'truth',
    answer: (call, send, { groups }) =>
      send({ ...call, group: groups.find((each) => call.group === undefined || toHex(each) !== toHex(call.group)) }),
  },
  { name: 'answers as it did earlier', kind: 'truth', answer: (call, send, { earlier }) => earlier.replay(call, send) },
]

/** True answers, by their request. */
export class Recording {
  readonly #answers = new Map<string, unknown>()

  record(call: Call, send: Send): unknown {
    const keep = <T>(answer: T): T => {
      for (const key of keysOf(call)) this.#answers.set(key, answer)
      return answer
    }
    if (!isStream(call.method)) return (send(call) as Promise<unknown>).then(keep)
    return (async function* () {
      const leaves = keep<unknown[]>([])
      for await (const leaf of send(call) as AsyncIterable<unknown>) yield (leaves[leaves.length] = leaf)
    })()
  }

  /** The answer to the most similar request. */
  replay(call: Call, send: Send): unknown {
    const key = keysOf(call).find((each) => this.#answers.has(each))
    if (key === undefined) return send(call)
    const answer = this.#answers.get(key)
    if (!isStream(call.method)) return Promise.resolve(answer)
    return streamOf(answer as unknown[], call.method === 'watch' ? () => untilAborted(call) : undefined)
  }
}

function keysOf({ method, group, args: [first] }: Call): string[] {
  const { namespace, key, keys, fromLeaf } = (first instanceof Uint8Array ? { key: first } : Object(first)) as Record<
    string,
    unknown
  >
  const log = `${method} ${group && toHex(group)}`
  return [
    `${log} ${JSON.stringify([typeof first === 'number' && first, namespace, key, keys, fromLeaf])}`,
    `${log} ${String(namespace)}`,
    log,
  ]
}

/** The real transport, with a function around each call that can also send it to another log. */
export function dialThrough(around: (call: Call, send: Send) => unknown): Dial {
  return (address, ...rest) => {
    const root = nodeDial({ kind: 'pinned' })(address, ...rest)
    const logOf = (group: Uint8Array | undefined): Connection => (group === undefined ? root : root.inGroup(group))
    const send: Send = ({ group, method, args }) => Reflect.apply(logOf(group)[method]!, logOf(group), args)
    const wrap = (group: Uint8Array | undefined): Connection =>
      new Proxy(logOf(group), {
        get(target, name: keyof Connection) {
          if (name === 'inGroup') return wrap
          if (name === 'close') return () => target.close()
          if (name === 'peerKey' || name === 'isOpen' || name === 'line') return target[name]
          if (name === 'cancelReads' || !methods.includes(name)) return undefined
          return (...args: unknown[]) => around({ address, method: name, args, group }, send)
        },
      })
    return wrap(undefined)
  }
}
