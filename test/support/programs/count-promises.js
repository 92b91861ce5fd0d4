// Loaded with --import: counts the promises of the process, and tells the count to whoever connects to the socket that
// PROMISE_COUNT_SOCKET names. Answering creates no promise.
import { createServer } from 'node:net'
import { promiseHooks } from 'node:v8'
import { isMainThread } from 'node:worker_threads'

if (isMainThread) {
  let count = 0
  promiseHooks.onInit(() => count++)
  createServer((socket) => socket.end(String(count)))
    .listen(process.env.PROMISE_COUNT_SOCKET)
    .unref()
}
