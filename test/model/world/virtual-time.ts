/**
 * Puts this whole process on virtual time, with its real files, LevelDB and loopback sockets.
 *
 * All timers and clocks are fake, and no socket keeps the event loop alive. The loop therefore runs empty exactly when no file
 * operation is under way. If no socket has received anything since then, the clock jumps to the next timer.
 */
import crypto from 'node:crypto'
import { syncBuiltinESMExports } from 'node:module'
import { Server, Socket } from 'node:net'
import { install } from '@sinonjs/fake-timers'

/** The number of ticks of the event loop without traffic after which nothing is in flight. */
const quietTurnsMin = 2

export interface VirtualTime {
  /** Moves the clocks at once, as for a machine that has slept. Each timer that is due fires once. */
  jump(ms: number): void
  /** Drops all timers, and sets the date. */
  reset(now: number): void
}

export function useVirtualTime(): VirtualTime {
  const clock = install({
    now: Date.now(),
    toFake: ['setTimeout', 'clearTimeout', 'setInterval', 'clearInterval', 'Date', 'performance'],
  })
  cheapenScrypt()
  syncBuiltinESMExports()
  const traffic = watchSockets()
  let [seen, quietTurns] = [0, 0]
  process.on('beforeExit', () => {
    if (clock.countTimers() === 0) return
    const now = traffic()
    quietTurns = now === seen ? quietTurns + 1 : 0
    seen = now
    setImmediate(() => {
      if (quietTurns < quietTurnsMin) return
      quietTurns = 1
      clock.next()
    })
  })
  return {
    jump: (ms) => void clock.jump(ms),
    reset(now) {
      clock.reset()
      clock.setSystemTime(now)
    },
  }
}

/** Lets the process end in spite of open sockets. @returns a number that changes with each event of a socket. */
function watchSockets(): () => number {
  let events = 0
  const sockets = new Set<Socket>()
  const watch = (socket: Socket): void => {
    events++
    sockets.add(socket.unref())
    socket.once('close', () => (events++, sockets.delete(socket)))
  }
  const { listen } = Server.prototype
  Server.prototype.listen = function (this: Server, ...args: unknown[]) {
    this.prependListener('connection', watch).prependListener('secureConnection', watch)
    return (Reflect.apply(listen, this, args) as Server).unref()
  }
  const { connect } = Socket.prototype
  Socket.prototype.connect = function (this: Socket, ...args: unknown[]) {
    Reflect.apply(connect, this, args)
    watch(this)
    return this
  }
  return () => {
    let sum = events
    // HTTP/2 reads and writes below the stream, where only the handle counts.
    for (const socket of sockets) {
      const { bytesRead = 0, bytesWritten = 0 } = (Reflect.get(socket, '_handle') ?? {}) as Partial<Socket>
      sum += bytesRead + bytesWritten
    }
    return sum
  }
}

/** Every command opens a keyring, and even the lowest cost of a passphrase would be most of a run's work. */
function cheapenScrypt(): void {
  const { scrypt } = crypto
  const cheap = (password: Buffer, salt: Buffer, length: number, _cost: unknown, done: () => void): void =>
    scrypt(password, salt, length, { N: 2 }, done)
  Object.assign(crypto, { scrypt: cheap })
}
