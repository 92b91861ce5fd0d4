/**
 * Puts on three nodes, with client and nodes in this process, so that its CPU time covers the whole cost of a put. Its
 * parent (traces.ts) asks for one window after another.
 */
import {
  BatchSpanProcessor,
  NodeTracerProvider,
  ParentBasedSampler,
  TraceIdRatioBasedSampler,
  type Sampler,
  type SpanExporter,
} from '@opentelemetry/sdk-trace-node'
import { systemRandom } from '@cipherlog/core'
import { Cipherlog, Keyring } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { suites } from '@cipherlog/format'
import { startTestCluster } from '@cipherlog/testkit/cluster'
import type { ClientWindow } from './client.ts'
import { closedLoop } from './closed-loop.ts'
import { ownCpuSeconds } from './cpu.ts'
import { valueBytes } from './load.ts'
import { withTraces } from './traces.ts'

let tracedShare = 0
if (process.argv[2] === withTraces) {
  const sampler: Sampler = {
    shouldSample: (context, traceId) => new TraceIdRatioBasedSampler(tracedShare).shouldSample(context, traceId),
    toString: () => 'the share that the parent asks for',
  }
  // Drops the spans, because the cost of a real exporter depends on where it sends them.
  const exporter: SpanExporter = { export: (_spans, done) => done({ code: 0 }), shutdown: () => Promise.resolve() }
  const spanProcessors = [new BatchSpanProcessor(exporter)]
  new NodeTracerProvider({ sampler: new ParentBasedSampler({ root: sampler }), spanProcessors }).register()
}
const cluster = await startTestCluster({ nodes: 3 })
const { endpoints, trustPolicy } = cluster
const keyring = new Keyring()
keyring.addNameKey(trustPolicy.cluster)
const log = await Cipherlog.connect({ endpoints, trustPolicy, keyring })
const operator = new Operator(log, { signers: [cluster.operator] })
const suite = suites.hpkeXwing
const { keyset } = await operator.createKeyset({ suite, readers: [keyring] })
await operator.createNamespace({ name: 'orders', machine: 'kv', suite, keyset })
await operator.addClient({ grants: [{ namespaces: '*', operations: ['put', 'envelope'] }], keyring })
const writer = await Cipherlog.connect({ endpoints, trustPolicy, keyring })
const orders = writer.kv('orders')
const value = systemRandom.bytes(valueBytes)

process.on('message', (window: ClientWindow) => {
  void measure(window).then((micros) => process.send!(micros))
})
process.once('disconnect', () => {
  void Promise.all([log.close(), writer.close()])
    .then(() => cluster.stop())
    .then(() => process.exit())
})
process.send!('ready')

/** Microseconds of CPU for a put. */
async function measure(window: ClientWindow): Promise<number> {
  tracedShare = window.tracedShare ?? 0
  const cpu = ownCpuSeconds()
  const { calls } = await closedLoop({ ...window, callsMax: Infinity }, (n) => orders.put(`name ${n % 1_000}`, value))
  return ((ownCpuSeconds() - cpu) * 1e6) / calls
}
