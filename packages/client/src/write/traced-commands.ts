/**
 * Trace spans of commands, if this process is traced: one for each caller until it has its answer, and one for each
 * bundle in flight. Callers share bundles, so a bundle belongs to the trace of the first caller and is linked to the
 * others.
 */
import { isSampled, tracing } from '@cipherlog/api/tracing'

interface Caller {
  readonly resolve: (value: never) => void
  readonly reject: (error: unknown) => void
  /** The trace context of the span that lasts until the caller has its answer. */
  readonly traceparent?: string | undefined
}

/** @returns the same caller, whose answer ends its span. A further attempt that the answer causes stays in its trace. */
export function traced<C extends Caller>(caller: C): C {
  const trace = tracing()
  if (trace === undefined) return caller
  const span = trace.begin({ name: 'cipherlog.command' })
  return {
    ...caller,
    traceparent: span.traceparent,
    resolve: trace.bind((value: never) => {
      span.end()
      caller.resolve(value)
    }),
    reject(error: unknown) {
      span.end()
      caller.reject(error)
    },
  }
}

/** @param send - gets the `traceparent` to propagate, if there is one. */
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
