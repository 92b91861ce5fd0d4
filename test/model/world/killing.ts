/**
 * Kills a command that runs in this process. The command may change a certain number of files and send a certain number of
 * requests. From then on each such operation fails, also those of its cleanup, so it leaves what a killed process would leave.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { subscribe } from 'node:diagnostics_channel'
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { Socket } from 'node:net'

interface Victim {
  /** Negative once the command is dead. */
  effectsLeft: number
  readonly sockets: Set<Socket>
}

type Call = (this: unknown, ...args: unknown[]) => unknown

const victims = new AsyncLocalStorage<Victim | undefined>()
const fileChanges = ['writeFile', 'appendFile', 'copyFile', 'rename', 'link', 'symlink', 'mkdir', 'rm', 'unlink']

/** Call it after the timers have been replaced, and before the product is imported. */
export function allowKilling(): void {
  for (const name of fileChanges) {
    wrap(fs, `${name}Sync`, (call) => (beforeEffect(), call()))
    wrap(fs.promises, name, async (call) => (beforeEffect(), await call()))
  }
  wrap(fs.promises, 'open', async (call, [, flags = 'r']) => (flags === 'r' || beforeEffect(), await call()))
  wrap(Socket.prototype, 'connect', (call, _, socket) => {
    victims.getStore()?.sockets.add(socket as Socket)
    const result = call()
    isDead()
    return result
  })
  wrap(Socket.prototype, 'write', (call, _, socket) => {
    if (victims.getStore()?.sockets.has(socket as Socket) === true) isDead()
    return call()
  })
  // HTTP/2 writes below the socket's stream.
  subscribe('http2.client.stream.created', isDead)
  // A fake timer does not carry the context of its caller.
  wrap(globalThis, 'setTimeout', (call, args) => {
    if (victims.getStore() !== undefined) args[0] = AsyncLocalStorage.bind(args[0] as Call)
    return call()
  })
  syncBuiltinESMExports()
}

/** @returns the result of the command, or undefined if it was killed before its end. */
export async function killAfter<T>(effects: number, command: () => Promise<T>): Promise<T | undefined> {
  const victim: Victim = { effectsLeft: effects, sockets: new Set() }
  const [outcome] = await Promise.allSettled([victims.run(victim, command)])
  if (victim.effectsLeft < 0) return undefined
  // What the command has left behind, such as a timer of a cache, belongs to this process.
  victim.effectsLeft = Infinity
  if (outcome.status === 'rejected') throw outcome.reason
  return outcome.value
}

export function outsideOfCommand<T>(work: () => T): T {
  return victims.run(undefined, work)
}

/** @throws if the calling command is dead. */
export function beforeEffect(): void {
  if (isDead()) throw new Error('The model test has killed this command.')
}

/** Counts one effect of the calling command, and cuts its connections if it has none left. */
function isDead(): boolean {
  const victim = victims.getStore()
  if (victim === undefined || --victim.effectsLeft >= 0) return false
  for (const socket of victim.sockets) socket.destroy()
  victim.sockets.clear()
  return true
}

function wrap(owner: object, name: string, around: (call: () => unknown, args: unknown[], self: unknown) => unknown) {
  const original = Reflect.get(owner, name) as Call
  const wrapped: Call = function (...args) {
    return around(() => original.apply(this, args), args, this)
  }
  Reflect.set(owner, name, Object.setPrototypeOf(wrapped, original))
}
