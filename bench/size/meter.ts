/** Counts what a piece of work costs the clients in this process and one node. Linux only. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { readFile } from 'node:fs/promises'
import type { Socket } from 'node:net'
import { cpuSecondsOf, ownCpuSeconds, settled } from '../cpu.ts'

export const figures = [
  'requests',
  'KB received',
  'client CPU, ms',
  'node CPU, ms',
  'KB that the node reads',
  'read calls of the node',
] as const
export type Figure = (typeof figures)[number]
export type Costs = Record<Figure, number>

export class Meter implements Disposable {
  readonly #sockets = new Set<Socket>()
  readonly #begun = new WeakSet()
  #requests = 0
  readonly #listeners = Object.entries({
    'net.client.socket': (message: unknown): void => void this.#sockets.add((message as { socket: Socket }).socket),
    'http2.client.stream.created': (): void => void this.#requests++,
    // Gets and proposals travel on streams that stay open, where each further chunk is a request.
    'http2.client.stream.bodyChunkSent': (message: unknown): void => {
      const { stream } = message as { stream: object }
      if (this.#begun.has(stream)) this.#requests++
      this.#begun.add(stream)
    },
  })

  /** Only connections that are opened from now on count. */
  constructor() {
    for (const [name, listener] of this.#listeners) subscribe(name, listener)
  }

  /** The costs of `work` divided by `count`. It begins once the node is quiet. */
  async measure(pid: number, count: number, work: () => Promise<unknown>): Promise<Costs> {
    await settled([pid])
    const before = await this.#read(pid)
    await work()
    const costs = await this.#read(pid)
    for (const figure of figures) costs[figure] = (costs[figure] - before[figure]) / count
    return costs
  }

  async #read(pid: number): Promise<Costs> {
    // rchar, wchar and syscr of proc_pid_io(5), which count sockets and cached files too.
    const [bytes, , calls] = (await readFile(`/proc/${pid}/io`, 'utf8')).match(/\d+/g)!.map(Number)
    return {
      requests: this.#requests,
      'KB received': [...this.#sockets].reduce((sum, { bytesRead }) => sum + bytesRead, 0) / 1000,
      'client CPU, ms': ownCpuSeconds() * 1000,
      'node CPU, ms': (await cpuSecondsOf([pid])) * 1000,
      'KB that the node reads': bytes! / 1000,
      'read calls of the node': calls!,
    }
  }

  [Symbol.dispose](): void {
    for (const [name, listener] of this.#listeners) unsubscribe(name, listener)
  }
}
