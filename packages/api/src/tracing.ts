/**
 * Tracing with OpenTelemetry. It is on if the application registers an SDK before the log or node starts. Otherwise
 * nothing is loaded, and each trace point costs one comparison.
 *
 * The OpenTelemetry API finds only SDKs of its own minor version or a newer one. So package.json allows the same API
 * versions as current SDKs.
 *
 * Invariant: ids of traces travel beside signed bytes, in the form of W3C Trace Context (`traceparent`), and never in them.
 */
import { systemClock } from '@cipherlog/core'
import type * as OpenTelemetry from '@opentelemetry/api'

type Api = typeof OpenTelemetry

/** Under this name every copy of the API finds what was registered. */
const registered = Symbol.for('opentelemetry.js.api.1')
const instrumentation = 'cipherlog'

let found: Tracing | undefined

/** Undefined if this process has no traces. */
export const tracing = (): Tracing | undefined => found

/** Checks whether an SDK was registered. Call it before {@link tracing}. */
export async function findTracing(): Promise<void> {
  if (found !== undefined || !(registered in globalThis)) return
  found = new Tracing(await import('@opentelemetry/api'))
}

/** Serves a request in a span if this process records traces. @param traceparent - the client's, or empty. */
export function traced<T>(
  { name, traceparent }: { readonly name: string; readonly traceparent: string },
  work: () => Promise<T>,
): Promise<T> {
  const traces = tracing()
  if (traces === undefined) return work()
  return traces.run({ name, kind: 'server', ...(traceparent === '' ? {} : { parent: traceparent }) }, work)
}

/** `npm run reference-docs` publishes these comments. */
type SpanName =
  /** The span lasts from the application's call until its answer. */
  | 'cipherlog.command'
  /** The span lasts while the bundle with the command is in flight, and links the callers that share the bundle. */
  | 'cipherlog.bundle'
  /** The span lasts until the leader has its answer, and contains the stages `admitted`, `committed` and `applied`. */
  | 'cipherlog.propose'
  /** The span lasts while a replica applies the command. Each replica has its own span. */
  | 'cipherlog.apply'
  | (string & {})

export interface TracedWork {
  readonly name: SpanName
  readonly kind?: 'client' | 'server' | undefined
  /** The `traceparent` of the parent span; default: the caller's active span. */
  readonly parent?: string | undefined
  /** `traceparent` of other work that waits for this. */
  readonly links?: readonly string[] | undefined
}

/** A span that is ended by a later call. */
export interface OpenSpan {
  /** Set even if the span is not recorded; see {@link isSampled}. */
  readonly traceparent: string | undefined
  end(): void
}

export class Tracing {
  readonly #api: Api
  readonly #tracer: OpenTelemetry.Tracer

  constructor(api: Api) {
    this.#api = api
    this.#tracer = api.trace.getTracer(instrumentation)
  }

  /** The `traceparent` of the caller's active span. Undefined if that span is not recorded. */
  get traceparent(): string | undefined {
    const { header } = this
    return header !== undefined && isSampled(header) ? header : undefined
  }

  /** The `traceparent` for a request. Unsampled work has one too: without it the receiver would begin a trace of its own. */
  get header(): string | undefined {
    return traceparentOf(this.#api.trace.getActiveSpan())
  }

  /** The ids for log lines, under their OpenTelemetry names. */
  get ids(): { readonly trace_id: string; readonly span_id: string } | undefined {
    const context = this.#api.trace.getActiveSpan()?.spanContext()
    return context && { trace_id: context.traceId, span_id: context.spanId }
  }

  begin(work: TracedWork): OpenSpan {
    const span = this.#start(work)
    return { traceparent: traceparentOf(span), end: () => span.end() }
  }

  /** Runs `work` in a span of its own. An error ends it as failed, with its code only. */
  run<T>(described: TracedWork, work: () => Promise<T>): Promise<T> {
    const { context, trace, SpanStatusCode } = this.#api
    const span = this.#start(described)
    return context.with(trace.setSpan(context.active(), span), async () => {
      try {
        return await work()
      } catch (error) {
        const { code } = error as { readonly code?: unknown }
        span.setStatus({ code: SpanStatusCode.ERROR, ...(typeof code === 'string' ? { message: code } : {}) })
        throw error
      } finally {
        span.end()
      }
    })
  }

  /** Binds `work` to the active span, so that a later call from another context still runs in that span. */
  bind<Args extends unknown[], T>(work: (...args: Args) => T): (...args: Args) => T {
    const { context } = this.#api
    return context.bind(context.active(), work)
  }

  /** Records a step that has just ended, if its parent span is recorded. */
  ended(name: string, durationMs: number, parent = this.traceparent): void {
    if (parent === undefined) return
    const now = systemClock.now()
    this.#tracer.startSpan(name, { startTime: now - durationMs }, this.#contextOf(parent)).end(now)
  }

  #start({ name, kind, parent, links = [] }: TracedWork): OpenTelemetry.Span {
    const { SpanKind, context } = this.#api
    return this.#tracer.startSpan(
      name,
      {
        kind: kind === undefined ? SpanKind.INTERNAL : kind === 'client' ? SpanKind.CLIENT : SpanKind.SERVER,
        links: links.flatMap((link) => {
          const linked = spanContextOf(link)
          return linked === undefined ? [] : [{ context: linked }]
        }),
      },
      parent === undefined ? context.active() : this.#contextOf(parent),
    )
  }

  #contextOf(parent: string): OpenTelemetry.Context {
    const { trace, ROOT_CONTEXT } = this.#api
    const spanContext = spanContextOf(parent)
    return spanContext === undefined ? ROOT_CONTEXT : trace.setSpanContext(ROOT_CONTEXT, spanContext)
  }
}

const sampledFlag = 1

/** Whether the work that a `traceparent` of this process names is recorded. */
export const isSampled = (traceparent: string): boolean => traceparent.endsWith('-01')

/** Undefined without a tracer provider, whose absence gives spans the id 0. */
function traceparentOf(span: OpenTelemetry.Span | undefined): string | undefined {
  if (span === undefined) return undefined
  const { traceId, spanId, traceFlags } = span.spanContext()
  return /^0+$/.test(traceId) ? undefined : `00-${traceId}-${spanId}-0${traceFlags & sampledFlag}`
}

/** Undefined if the text, which is untrusted, is not a `traceparent`. */
function spanContextOf(traceparent: string): OpenTelemetry.SpanContext | undefined {
  const [, traceId, spanId, flags] =
    /^00-(?!0{32})([0-9a-f]{32})-(?!0{16})([0-9a-f]{16})-([0-9a-f]{2})$/.exec(traceparent) ?? []
  if (traceId === undefined) return undefined
  return { traceId, spanId: spanId!, traceFlags: parseInt(flags!, 16) & sampledFlag, isRemote: true }
}
