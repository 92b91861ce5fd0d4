/**
 * Ends HTTP/2 connections whose other side is gone. Node sends no pings by itself. When it closes a connection, it
 * waits without a limit until the other side has taken the last bytes and has closed too (RFC 9113 §6.8, §9.1).
 *
 * Invariant: no function here throws, whatever the state of the connection.
 */
import type { Http2Session } from 'node:http2'
import type { Socket } from 'node:net'

/**
 * A connection that does not answer for this long is gone. One that is closed and still open after this time is ended
 * too.
 */
export const pingIntervalMs = 30_000
/**
 * A ping can be late because bytes that were sent before it are still on their way. A connection that moved fewer bytes
 * than this since the last check counts as gone.
 */
const movedBytesMin = 65_536

/** Call this when the session is created, before it connects. */
export function endWhenGone(session: Http2Session, intervalMs = pingIntervalMs): void {
  // The socket itself: a session hands out one that cannot be destroyed, and none once it is over.
  session.on('connect', (_session: Http2Session, socket: Socket) => {
    let isAnswered = true
    let wasOver = false
    let total = 0
    const timer = setInterval(() => {
      const moved = socket.bytesWritten + socket.bytesRead - total
      total += moved
      if (session.destroyed) {
        if (wasOver) socket.destroy()
        wasOver = true
      } else if (isAnswered) {
        isAnswered = false
        askForLife(session, () => (isAnswered = true))
      } else if (moved < movedBytesMin) {
        socket.destroy()
      }
    }, intervalMs)
    timer.unref()
    socket.on('close', () => clearInterval(timer))
  })
}

/** Node sends no pings after a GOAWAY, while calls may still run; settings are answered as well (RFC 9113 §6.5.3). */
function askForLife(session: Http2Session, onAnswer: () => void): void {
  const answered = (error: Error | null): void => {
    if (error === null) onAnswer()
  }
  if (session.closed) session.settings({}, answered)
  else session.ping(answered)
}
