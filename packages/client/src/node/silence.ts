/**
 * Notices that the replica behind an HTTP/2 connection is gone, because its host lost power or a cable is out. TCP
 * alone takes a quarter of an hour, and writers would wait that long.
 *
 * A link may be slow and alive. A ping waits behind earlier data, so it may take longer the more data is on its way.
 */
import type { ClientHttp2Session } from 'node:http2'
import type { Socket } from 'node:net'
import type { Line } from '@cipherlog/core'

export const tickMs = 500
/** Three seconds without data, as between replicas. */
const silentTicksMax = 5
/** The limit in every case: 20 seconds. */
const ticksMax = 40
/** An idle connection gets a ping every ten seconds, so that its loss is noticed before it is needed. */
const idleTicksMax = 20
/** A watch sends nothing while it waits, so only a ping shows that it should move to another replica. */
const watchedTicksMax = 2
/** Bytes that even a poor link carries in a tick. */
const bytesPerTickMin = 8_192
/** Up to this size, written data consists of pings and their answers only. */
const pingBytesMax = 128

/**
 * Calls `gone` if an answer is due and nothing arrives, or if the connection is closed and its socket stays open that
 * long.
 * @param isWatched - whether a stream of leaves is open.
 * @param line - learns of bytes that no reader has asked for yet. If the answer to a ping waits behind them, so do all others.
 */
export function watchForSilence(
  session: ClientHttp2Session,
  socket: Socket,
  gone: () => void,
  isWatched: () => boolean,
  line?: Line,
): void {
  let read = 0
  let counted = 0
  let endWait: (() => void) | undefined
  /** Ticks since data arrived or a question was sent. Time in which this process did not run counts as one. */
  let silent = 0
  let isAsked = false
  /** Bytes that have certainly arrived, because a later ping was answered. */
  let arrived = 0
  let ticksSinceArrived = 0
  let bytesPerTick = bytesPerTickMin

  const stopWaiting = (): void => {
    endWait?.()
    endWait = undefined
  }
  const ask = (): void => {
    const before = socket.bytesWritten
    isAsked = true
    silent = 0
    askForLife(session, () => {
      isAsked = false
      stopWaiting()
      bytesPerTick = Math.max(bytesPerTickMin, bytesPerTick / 2, (before - arrived) / Math.max(1, ticksSinceArrived))
      arrived = before
      ticksSinceArrived = 0
    })
  }
  const timer = setInterval(() => {
    if (isAsked && line !== undefined) {
      line.received(Math.max(0, socket.bytesRead - read - (line.bytes - counted)))
      endWait ??= line.awaitPiece()
    }
    counted = line?.bytes ?? 0
    silent = socket.bytesRead === read ? silent + 1 : 0
    read = socket.bytesRead
    ticksSinceArrived++
    const ahead = socket.bytesWritten - arrived
    if (isAsked || session.destroyed) {
      if (silent > Math.min(ticksMax, silentTicksMax + ahead / bytesPerTick)) gone()
    } else if (ahead > pingBytesMax || silent >= (isWatched() ? watchedTicksMax : idleTicksMax)) {
      ask()
    }
  }, tickMs)
  timer.unref()
  socket.on('close', () => {
    clearInterval(timer)
    stopWaiting()
  })
}

/** Node sends no pings after a GOAWAY, but calls may still run. Settings are answered as well (RFC 9113 §6.5.3). */
function askForLife(session: ClientHttp2Session, onAnswer: () => void): void {
  const answered = (error: Error | null): void => {
    if (error === null) onAnswer()
  }
  if (session.closed) session.settings({}, answered)
  else session.ping(answered)
}
