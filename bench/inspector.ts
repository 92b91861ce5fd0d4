/**
 * CPU profiles of processes that run, from one moment to another: over the inspector's own protocol, because
 * `--cpu-prof` would count the start and the warm-up too.
 */
import { readFile } from 'node:fs/promises'
import { Session } from 'node:inspector/promises'

/** A profile as V8 writes it to a `.cpuprofile` file. */
export interface CpuProfile {
  readonly nodes: readonly {
    readonly id: number
    readonly callFrame: CallFrame
    readonly children?: readonly number[]
  }[]
  /** Ids of nodes, each with the microseconds since the sample before. */
  readonly samples?: readonly number[]
  readonly timeDeltas?: readonly number[]
}

export interface CallFrame {
  readonly functionName: string
  /** Empty for code that is not JavaScript. */
  readonly url: string
  /** From 0. */
  readonly lineNumber: number
}

/** Ends the profile that was begun. */
export type EndProfile = () => Promise<CpuProfile>

type Post = (method: string, params?: object) => Promise<unknown>

const sampleMicros = 500

/** Starts a node that listens for its inspector, on a port of its choice that it prints to its log. */
export const startInspected = ['env', 'NODE_OPTIONS=--inspect=127.0.0.1:0'] as const

/** Begins a profile of this process. */
export async function profileSelf(): Promise<EndProfile> {
  const session = new Session()
  session.connect()
  const end = await begin((method, params) => session.post(method, params))
  return async () => {
    const profile = await end()
    session.disconnect()
    return profile
  }
}

/** Begins a profile of the process that writes `logFile`. It must have been started with {@link startInspected}. */
export async function profileProcess(logFile: string, scope: AsyncDisposableStack): Promise<EndProfile> {
  const address = [...(await readFile(logFile, 'utf8')).matchAll(/^Debugger listening on (ws:\S+)$/gm)].at(-1)?.[1]
  if (address === undefined) throw new Error(`${logFile} names no inspector`)
  const socket = new WebSocket(address)
  scope.defer(() => socket.close())
  await new Promise((resolve, reject) => {
    socket.addEventListener('open', resolve, { once: true })
    socket.addEventListener('error', () => reject(new Error(`no inspector at ${address}`)), { once: true })
  })
  let calls = 0
  const end = await begin((method, params) => {
    const id = ++calls
    return new Promise((resolve, reject) => {
      const listen = ({ data }: MessageEvent<string>): void => {
        const answer = JSON.parse(data) as { id?: number; result?: unknown; error?: { message: string } }
        if (answer.id !== id) return
        socket.removeEventListener('message', listen)
        if (answer.error === undefined) resolve(answer.result)
        else reject(new Error(answer.error.message))
      }
      socket.addEventListener('message', listen)
      socket.addEventListener('close', () => reject(new Error(`the process of ${logFile} has ended`)), { once: true })
      socket.send(JSON.stringify({ id, method, params }))
    })
  })
  return async () => {
    const profile = await end()
    socket.close()
    return profile
  }
}

async function begin(post: Post): Promise<EndProfile> {
  await post('Profiler.enable')
  await post('Profiler.setSamplingInterval', { interval: sampleMicros })
  await post('Profiler.start')
  return async () => ((await post('Profiler.stop')) as { profile: CpuProfile }).profile
}
