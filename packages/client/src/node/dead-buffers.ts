/**
 * Collects V8's young generation during large transfers. They leave many dead buffers and few objects, so that generation does
 * not fill up, and Node collects the whole heap for each 64 MB instead. That takes half of a download's CPU time.
 */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

/** Each byte leaves up to four dead ones. The buffers in flight must be dead by the second collection, or V8 keeps them longer. */
const periodBytes = 5_000_000

type Collect = (options: { readonly type: 'minor' }) => void

let [collect, bytesSince] = [undefined as Collect | undefined, 0]

/** Notes a large message that was sent or received. */
export function noteLargeMessage(bytes: number): void {
  if ((bytesSince += bytes) < periodBytes) return
  bytesSince = 0
  collect ??= findCollect()
  collect({ type: 'minor' })
}

function findCollect(): Collect {
  const { deno, bun } = process.versions
  if ((deno ?? bun) !== undefined) return () => undefined
  const exposed = (): Collect | undefined => runInNewContext('globalThis.gc') as Collect | undefined
  const ofApplication = exposed()
  if (ofApplication !== undefined) return ofApplication
  // The flag affects only contexts that are created while it is set.
  setFlagsFromString('--expose-gc')
  try {
    return exposed() ?? (() => undefined)
  } finally {
    setFlagsFromString('--no-expose-gc')
  }
}
