/** docs/reference/telemetry.md, from the codes of problems, the alert rules, and the metrics of a running node. */
import { startTestCluster } from '@cipherlog/testkit/cluster'
import type { Gauge } from 'prom-client'
import { parse } from 'yaml'
import { code, memberSections, membersOf, memberTable, read, table, type Member } from './sources.ts'

interface Rule {
  readonly alert: string
  readonly expr: string
  readonly for?: string
  readonly labels: { readonly severity: string }
}

/** prom-client keeps the options of a metric as fields, and declares none of them. */
interface Series {
  readonly name: string
  readonly type: string
  readonly help: string
  readonly labelNames: readonly string[]
}

const server = (path: string, declaration: string): Member[] => membersOf(`packages/server/src/${path}`, declaration)
const inside = (prefix: string, members: readonly Member[]): Member[] =>
  members.map((each) => ({ ...each, name: `${prefix}[].${each.name}` }))

function alertTable(): string {
  const text = read('deploy/prometheus-alerts.yaml')
  const { groups } = parse(text) as { groups: { rules: Rule[] }[] }
  const rows = groups
    .flatMap(({ rules }) => rules)
    .map(({ alert, expr, for: after = '0s', labels }) => {
      const about = new RegExp(`# (.*)\\n *- alert: ${alert}\\n`).exec(text)?.[1]
      if (about === undefined) throw new Error(`Give ${alert} a comment in deploy/prometheus-alerts.yaml.`)
      // The rules that select by severity name only the codes that they leave out.
      const codes = expr.includes('severity=') ? undefined : /code=~?"([^"]+)"/.exec(expr)?.[1]
      return [code(alert), labels.severity, after, about, codes?.split('|').map(code).join(', ') ?? '']
    })
  return table(['alert', 'severity', 'after', 'condition', 'findings'], rows)
}

/** Many parts of a node register their own series, so only a running node has them all. */
async function metricTable(): Promise<string> {
  const cluster = await startTestCluster()
  try {
    const { registry } = cluster.replicas[0]!.node!.metrics
    const rows = registry
      .getMetricsAsArray()
      .map(({ name }) => registry.getSingleMetric(name) as Gauge & Series)
      .toSorted((a, b) => (a.name < b.name ? -1 : 1))
      .map(({ name, type, labelNames, help }) => [code(name), type, labelNames.map(code).join(', '), help])
    return table(['series', 'type', 'labels', 'meaning'], rows)
  } finally {
    await cluster.stop()
  }
}

export const telemetry = async (): Promise<string[]> => [
  '# Findings, alerts and metrics',
  `This page lists what a node reports about itself. [Monitor a cluster](../operating/monitoring.md) shows how to collect these reports. A node
serves all routes of this page on the port of its API, without credentials.`,
  '## Findings',
  'A finding is a problem that a node has detected. `GET /findings` lists them as JSON, the most severe first.',
  memberTable('field', [
    ...server('problem.ts', 'Problem').filter(({ name }) => !name.startsWith('is')),
    ...server('problem.ts', 'Finding'),
  ]),
  ...memberSections('###', 'finding', server('problem.ts', 'ProblemCode')),
  '## Alerts',
  `[prometheus-alerts.yaml](../../deploy/prometheus-alerts.yaml) has these rules. An alert fires when its condition has held for the time in the
column “after”, and its annotation \`action\` says what to do. Findings with the severity \`info\` raise no alert.`,
  alertTable(),
  '## Metrics',
  '`GET /metrics` has these series, and also the usual `process_…` and `nodejs_…` series of a Node.js process.',
  await metricTable(),
  '## History',
  "`GET /history` has the node's last hour as JSON. The node keeps the samples in memory, so a restart clears them.",
  memberTable('field', [
    ...server('host/statistics/history.ts', 'HistoryAnswer'),
    ...inside('samples', server('host/statistics/history.ts', 'HistorySample')),
    ...inside('samples', server('host/statistics/history.ts', 'Totals')),
  ]),
  '## Namespaces',
  `\`GET /namespaces\` has the size and the rate of each namespace, for each log whose trail the node holds. To get the total of a namespace,
take each \`origin\` from one node and add up the logs, including those that have ended.`,
  memberTable('field of `logs[]`', [
    ...server('host/statistics/namespace-counts.ts', 'LogFigures'),
    ...inside('namespaces', server('host/statistics/namespace-counts.ts', 'NamespaceFigures')),
  ]),
  '## Spans',
  'With OpenTelemetry, a write has these spans. A node also records a span for each other call, such as `cipherlog.GetReceipt`.',
  memberTable('span', membersOf('packages/api/src/tracing.ts', 'SpanName')),
]
