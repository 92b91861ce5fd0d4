/** Writes deploy/grafana-dashboard.json, which Grafana imports: `node scripts/grafana-dashboard.ts`. */
import { writeFileSync } from 'node:fs'

export const dashboardFile = new URL('../deploy/grafana-dashboard.json', import.meta.url)

interface Panel {
  readonly title: string
  /** How to interpret the panel. */
  readonly description?: string
  readonly kind?: 'timeseries' | 'state-timeline' | 'table'
  readonly unit?: string
  /** Queries by their legend. `NODES` stands for the nodes that are chosen above the panels. */
  readonly queries: Readonly<Record<string, string>>
}

const nodes = 'job=~"$job", instance=~"$instance"'
const quantile = (series: string, by: string): string =>
  `histogram_quantile(0.99, sum by (le, ${by}) (rate(${series}_bucket{NODES}[$__rate_interval])))`
const rate = (series: string, by: string): string => `sum by (${by}) (rate(${series}{NODES}[$__rate_interval]))`

/** Panels of a row share its width. */
const rows: readonly (readonly Panel[])[] = [
  [
    {
      title: 'Alerts',
      description: 'Firing alerts of prometheus-alerts.yaml.',
      kind: 'table',
      queries: { '': 'ALERTS{alertname=~"Cipherlog.*", alertstate="firing"}' },
    },
    {
      title: 'Findings',
      description: 'Problems that the nodes have detected. /findings of a node has details and remedies.',
      kind: 'state-timeline',
      queries: { '{{instance}} {{code}}': 'cipherlog_finding{NODES}' },
    },
  ],
  [
    { title: 'Leader', kind: 'state-timeline', queries: { '{{instance}}': 'cipherlog_is_leader{NODES}' } },
    {
      title: 'Term',
      description: 'It grows with each election.',
      queries: { '{{instance}}': 'cipherlog_term{NODES}' },
    },
    {
      title: 'Entries behind the newest committed one',
      queries: {
        '{{instance}}':
          'max by (job) (cipherlog_log_commit_index{job=~"$job"}) - on (job) group_right cipherlog_log_applied_index{NODES}',
      },
    },
  ],
  [
    {
      title: 'Commands applied',
      unit: 'ops',
      queries: { applied: 'max(rate(cipherlog_proposals_applied_total{NODES}[$__rate_interval]))' },
    },
    {
      title: 'Refused, by code',
      unit: 'ops',
      queries: { '{{code}}': `${rate('cipherlog_proposals_refused_total', 'code')} > 0` },
    },
    {
      title: 'Rejected, by verdict',
      unit: 'ops',
      queries: {
        '{{verdict}}': 'max by (verdict) (rate(cipherlog_proposals_rejected_total{NODES}[$__rate_interval])) > 0',
      },
    },
  ],
  [
    {
      title: 'Stages of a command, 99th percentile',
      description: 'Time before each stage; the receipt follows after published.',
      unit: 's',
      queries: { '{{stage}}': quantile('cipherlog_stage_duration_seconds', 'stage') },
    },
    { title: 'Pending commands', queries: { '{{instance}}': 'cipherlog_proposals_pending{NODES}' } },
    {
      title: 'Age of the checkpoint',
      description: 'Clients accept it for 60 s.',
      unit: 's',
      queries: { '{{instance}}': 'time() - cipherlog_checkpoint_time_seconds{NODES}' },
    },
    {
      title: 'Unpublished leaves',
      queries: { '{{instance}}': 'cipherlog_tree_size{NODES} - cipherlog_published_size{NODES}' },
    },
  ],
  [
    {
      title: 'Writes to the disk, 99th percentile',
      unit: 's',
      queries: { '{{instance}} {{store}}': quantile('cipherlog_disk_write_duration_seconds', 'instance, store') },
    },
    { title: 'Free space', unit: 'bytes', queries: { '{{instance}}': 'cipherlog_disk_free_bytes{NODES}' } },
    {
      title: 'Time until the disk is full',
      unit: 's',
      queries: { '{{instance}}': 'cipherlog_disk_full_time_seconds{NODES} - time()' },
    },
  ],
  [
    {
      title: 'Clock offset',
      unit: 's',
      queries: { '{{instance}}': 'cipherlog_clock_offset_seconds{NODES}' },
    },
    {
      title: 'Round trips between replicas, 99th percentile',
      unit: 's',
      queries: { '{{instance}} to {{peer}}': quantile('cipherlog_peer_round_trip_time_seconds', 'instance, peer') },
    },
    {
      title: 'Bytes queued for a peer',
      unit: 'bytes',
      queries: { '{{instance}} to {{peer}}': 'cipherlog_peer_queue_bytes{NODES}' },
    },
  ],
  [
    { title: 'Memory', unit: 'bytes', queries: { '{{instance}}': 'process_resident_memory_bytes{NODES}' } },
    {
      title: 'Processor',
      unit: 'percentunit',
      queries: { '{{instance}}': 'rate(process_cpu_seconds_total{NODES}[$__rate_interval])' },
    },
    {
      title: 'Time until the next expiry',
      description: 'Certificates, grants and keys.',
      unit: 's',
      queries: { '{{what}}': 'min by (what) (cipherlog_next_end_time_seconds{NODES}) - time()' },
    },
  ],
]

const datasource = { type: 'prometheus', uid: '${datasource}' }
const height = 8
const width = 24

function panelOf({ title, description, kind = 'timeseries', unit = 'short', queries }: Panel, place: object): object {
  return {
    title,
    ...(description === undefined ? {} : { description }),
    type: kind,
    datasource,
    gridPos: place,
    fieldConfig: { defaults: { unit }, overrides: [] },
    targets: Object.entries(queries).map(([legendFormat, expr], i) => ({
      refId: String.fromCodePoint(65 + i),
      expr: expr.replaceAll('NODES', nodes),
      ...(kind === 'table' ? { format: 'table', instant: true } : { legendFormat }),
    })),
  }
}

const variable = (name: string, query: string): object => ({
  name,
  type: 'query',
  datasource,
  query,
  refresh: 2,
  includeAll: true,
  multi: true,
  current: { text: 'All', value: '$__all' },
})

export function dashboard(): object {
  return {
    title: 'Cipherlog',
    uid: 'cipherlog',
    schemaVersion: 39,
    refresh: '30s',
    time: { from: 'now-3h', to: 'now' },
    templating: {
      list: [
        { name: 'datasource', type: 'datasource', query: 'prometheus' },
        variable('job', 'label_values(cipherlog_node_info, job)'),
        variable('instance', 'label_values(cipherlog_node_info{job=~"$job"}, instance)'),
      ],
    },
    panels: rows.flatMap((panels, y) =>
      panels.map((panel, x) => {
        const w = width / panels.length
        return panelOf(panel, { x: x * w, y: y * height, w, h: height })
      }),
    ),
  }
}

export const dashboardText = (): string => `${JSON.stringify(dashboard(), undefined, 2)}\n`

if (import.meta.main) writeFileSync(dashboardFile, dashboardText())
