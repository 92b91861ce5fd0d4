/** A command is followed by OpenTelemetry from its caller through the leader and the others to the receipt. */
import { context, SpanKind, trace } from '@opentelemetry/api'
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from '@opentelemetry/sdk-trace-node'
import { Cipherlog, Keyring } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { suites } from '@cipherlog/format'
import { createLogger } from '@cipherlog/server'
import { startTestCluster, type TestCluster } from '@cipherlog/testkit/cluster'
import { afterAll, beforeAll, expect, test } from 'vitest'

const exporter = new InMemorySpanExporter()
const provider = new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] })
let cluster: TestCluster
let log: Cipherlog
beforeAll(async () => {
  // As a program does it that wants traces: before anything else starts.
  provider.register()
  cluster = await startTestCluster({ nodes: 3 })
  const { endpoints, trustPolicy } = cluster
  const keyring = new Keyring()
  keyring.addNameKey(trustPolicy.cluster)
  const setup = await Cipherlog.connect({ endpoints, trustPolicy, keyring })
  const operator = new Operator(setup, { signers: [cluster.operator] })
  const { keyset } = await operator.createKeyset({ suite: suites.hpkeXwing, readers: [keyring] })
  await operator.createNamespace({ name: 'orders', machine: 'kv', suite: suites.hpkeXwing, keyset })
  await operator.addClient({ grants: [{ namespaces: '*', operations: ['put', 'envelope'] }], keyring })
  await setup.close()
  log = await Cipherlog.connect({ endpoints, trustPolicy, keyring })
})
afterAll(async () => {
  await log?.close()
  await cluster?.stop()
  trace.disable()
  context.disable()
  await provider.shutdown()
})

/** Names of the finished spans of a trace, each below the span that it is a part of. */
function treeOf(traceId: string): Record<string, string[]> {
  const spans = exporter.getFinishedSpans().filter((span) => span.spanContext().traceId === traceId)
  const nameOf = (id: string | undefined) => spans.find((span) => span.spanContext().spanId === id)?.name ?? ''
  const tree: Record<string, string[]> = {}
  for (const { name, parentSpanContext } of spans) (tree[nameOf(parentSpanContext?.spanId)] ??= []).push(name)
  return Object.fromEntries(Object.entries(tree).map(([name, inner]) => [name, inner.toSorted()]))
}

test('one trace has the caller, the bundle, each stage on the leader, the other replicas and the receipt', async () => {
  const tracer = trace.getTracer('test')
  const lines: string[] = []
  const logger = createLogger({ level: 'info', pretty: false, destination: { write: (line) => void lines.push(line) } })
  const traceId = await tracer.startActiveSpan('checkout', { kind: SpanKind.INTERNAL }, async (span) => {
    const done = await log.kv('orders').put('order-42', { total: 1999 })
    await done.receipt()
    logger.info({}, 'paid')
    span.end()
    return span.spanContext().traceId
  })
  await expect
    .poll(() => treeOf(traceId)['cipherlog.propose'])
    .toEqual([
      'cipherlog.admitted',
      'cipherlog.applied',
      'cipherlog.apply',
      'cipherlog.apply',
      'cipherlog.apply',
      'cipherlog.committed',
    ])
  expect(treeOf(traceId)).toMatchObject({
    '': ['checkout'],
    checkout: expect.arrayContaining(['cipherlog.command', 'cipherlog.GetReceipt']) as string[],
    'cipherlog.command': ['cipherlog.bundle'],
    'cipherlog.bundle': expect.arrayContaining(['cipherlog.propose']) as string[],
  })
  expect(JSON.parse(lines[0]!)).toMatchObject({ msg: 'paid', trace_id: traceId })
})

test('a get has the span of its replica, whether it travels as a call or on the stream', async () => {
  await log.kv('orders').put('order-43', { total: 5 })
  // The first get opens the stream for the later ones.
  for (let i = 0; i < 4; i++) {
    const traceId = await trace.getTracer('test').startActiveSpan('lookup', async (span) => {
      await log.kv('orders').get('order-43')
      span.end()
      return span.spanContext().traceId
    })
    expect(treeOf(traceId)['lookup']).toContain('cipherlog.GetValues')
  }
})
