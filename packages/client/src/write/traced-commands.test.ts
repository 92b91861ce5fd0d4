import { findTracing, tracing } from '@cipherlog/api/tracing'
import { AlwaysOffSampler, NodeTracerProvider, ParentBasedSampler } from '@opentelemetry/sdk-trace-node'
import { beforeAll, expect, test } from 'vitest'
import { Backlog } from './backlog.ts'
import { sendTraced, traced } from './traced-commands.ts'

beforeAll(async () => {
  new NodeTracerProvider({ sampler: new ParentBasedSampler({ root: new AlwaysOffSampler() }) }).register()
  await findTracing()
})
const unsampled = () => traced<Parameters<typeof traced>[0]>({ resolve() {}, reject() {} })
const sent = (traceparent?: string) => Promise.resolve(traceparent)

test('a bundle of unsampled commands is marked as such, so that the node starts no trace for it', async () => {
  expect(await sendTraced([unsampled(), unsampled()], sent)).toMatch(/^00-[0-9a-f]{32}-[0-9a-f]{16}-00$/)
})

test('a bundle belongs to the trace of its first sampled command', async () => {
  const traceparent = `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01`
  expect(await sendTraced([unsampled(), { traceparent }], sent)).toMatch(/^00-a{32}-[0-9a-f]{16}-01$/)
})

test('unsampled work has a trace header for its requests, but no traceparent for other replicas', async () => {
  const trace = tracing()!
  const seen = await trace.run({ name: 'work' }, () => Promise.resolve([trace.header, trace.traceparent]))
  expect(seen).toEqual([expect.stringMatching(/-00$/), undefined])
})

test("a write stays in its caller's trace, even when it is queued or another caller delivers its answer", async () => {
  const trace = tracing()!
  const backlog = new Backlog()
  const own: unknown[] = []
  const seen: unknown[] = []
  const see = () => void seen.push(trace.header)
  const write = () =>
    trace.run({ name: 'write' }, async () => {
      own.push(trace.header)
      const caller = traced({ resolve: see, reject() {} })
      await new Promise<void>((resolve, reject) => backlog.add(async () => resolve(see()), reject))
      return caller
    })
  for (const caller of await Promise.all([write(), write()])) caller.resolve()
  expect(new Set(own).size).toBe(2)
  expect(seen).toEqual([...own, ...own])
})
