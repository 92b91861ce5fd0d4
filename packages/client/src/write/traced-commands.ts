/**
 * Spans of commands, if this process has traces: one for each caller, until it has its answer, and one for each bundle on its
 * way. Callers share bundles. So a bundle is part of the trace of the first one, and linked to the others.
 */
import { isSampled, tracing } from '@cipherlog/api/tracing'

interface Caller {
  readonly resolve: (value: never) => void
  readonly reject: (error: unknown) => void
  /** The trace context of the span that lasts until the caller has its answer. */
  readonly traceparent?: string | undefined
}

/** @returns the same caller, whose answer ends its span. */
export function traced<C extends Caller>(caller: C): C {
  const span = tracing()?.begin({ name: 'cipherlog.command' })
  if (span === undefined) return caller
  return {
    ...caller,
    traceparent: span.traceparent,
    resolve(value: never) {
      span.end()
      caller.resolve(value)
    },
    reject(error: unknown) {
      span.end()
      caller.reject(error)
    },
  }
}

/** @param send - gets the `traceparent` to hand on, if there is one. */
export function sendTraced<T>(
  callers: readonly Pick<Caller, 'traceparent'>[],
  send: (traceparent?: string) => Promise<T>,
): Promise<T> {
  const trace = tracing()
  if (trace === undefined) return send()
  const all = callers.flatMap(({ traceparent }) => traceparent ?? [])
  const [parent, ...links] = all.filter(isSampled)
  if (parent === undefined) return send(all[0])
  return trace.run({ name: 'cipherlog.bundle', kind: 'client', parent, links }, () => send(trace.header))
}
