/** A line in this process that delays bytes and limits their rate. It loses nothing, and its connections share it equally. */
import { once } from 'node:events'
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net'

export interface Speed {
  readonly megabitsPerSecond: number
  readonly roundTripMs: number
}

export const fast: Speed = { megabitsPerSecond: Infinity, roundTripMs: 0 }

interface Flow {
  readonly from: Socket
  readonly to: Socket
  /** The bytes that have passed the bottleneck, each with the time of its arrival. */
  readonly travelling: { readonly at: number; readonly bytes: Buffer }[]
}

const stepMs = 5

export class SlowLine {
  speed = fast
  /** In both directions, with the overhead of TLS. */
  bytes = 0
  /** The connections to these ports carry only so many megabits a second. */
  readonly trickles = new Map<number, number>()
  readonly #directions = [new Map<Flow, number>(), new Map<Flow, number>()] as const
  readonly #servers: Server[] = []
  readonly #timer = setInterval(() => this.#step(), stepMs)
  #steppedAt = performance.now()

  /** @returns the port at which `port` is reached over this line. */
  async relay(port: number, at = 0): Promise<number> {
    const server = createServer({ noDelay: true, highWaterMark: 2 ** 18 }, (near) => {
      const far = connect({ host: '127.0.0.1', port, noDelay: true, highWaterMark: 2 ** 18 } as never)
      const ends = [near, far]
      for (const [i, flows] of this.#directions.entries()) {
        const flow: Flow = { from: ends[i]!, to: ends[1 - i]!, travelling: [] }
        flows.set(flow, port)
        // 'close' follows.
        flow.from.on('error', () => undefined)
      }
    })
    this.#servers.push(server)
    await once(server.listen(at, '127.0.0.1'), 'listening')
    return (server.address() as AddressInfo).port
  }

  close(): void {
    clearInterval(this.#timer)
    for (const server of this.#servers) server.close()
    for (const flows of this.#directions) for (const { from } of flows.keys()) from.destroy()
  }

  #step(): void {
    const now = performance.now()
    const bytesAt = (megabitsPerSecond: number): number => megabitsPerSecond * 125 * (now - this.#steppedAt)
    for (const flows of this.#directions) {
      let left = bytesAt(this.speed.megabitsPerSecond)
      // A flow with little to send leaves the rest of its share to the others.
      const inOrder = [...flows].sort(([a], [b]) => a.from.readableLength - b.from.readableLength)
      for (const [i, [flow, port]] of inOrder.entries()) {
        const { from, to, travelling } = flow
        const share = Math.min(left / (inOrder.length - i), bytesAt(this.trickles.get(port) ?? Infinity))
        const bytes = from.read(Math.min(from.readableLength, Math.ceil(share))) as Buffer | null
        if (bytes !== null) {
          left -= bytes.length
          this.bytes += bytes.length
          travelling.push({ at: now + this.speed.roundTripMs / 2, bytes })
        }
        while (travelling[0] !== undefined && travelling[0].at <= now) to.write(travelling.shift()!.bytes)
        if (!from.destroyed || travelling.length > 0) continue
        to.destroy()
        flows.delete(flow)
      }
    }
    this.#steppedAt = now
  }
}
