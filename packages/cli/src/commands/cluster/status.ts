/** `cipherlog status`: shows the proven state, and each replica's own unverified status. */
import type { LogStatus, ReplicaStatus } from '@cipherlog/client'
import { formatSize } from '@cipherlog/common/units'
import type { CliCommand } from '../../session/context.ts'
import { bestEffort, withAnonymousClient } from '../../session/session.ts'
import { table } from '../../terminal/table.ts'
import { warningLines } from '../../terminal/warnings.ts'

export function addStatus(program: CliCommand): void {
  program
    .command('status')
    .description('show the verified state of the log, and each replica')
    .onClosedPipe('stop')
    .handle(async (context) => {
      const [status, hasGroups] = await withAnonymousClient(
        context,
        async (log) => [await log.status(), log.view.logs.areMany] as const,
        bestEffort,
      )
      context.output.result(status, formatStatus(status))
      if (hasGroups) context.output.note('This is the root log. The data are in groups: `cipherlog cluster groups`')
    })
}

/** Such as `412 GB of 1 TB free, 6.2 GB more a day, full 2027-03-02`. */
export function formatDisk(disk: ReplicaStatus['disk']): string {
  if (disk === undefined) return ''
  const { sizeBytes, freeBytes, growthPerDay = 0, fullAt } = disk
  return [
    `${formatSize(freeBytes)} of ${formatSize(sizeBytes)} free`,
    ...(growthPerDay > 0 ? [`${formatSize(growthPerDay)} more a day`] : []),
    ...(fullAt === undefined ? [] : [`full ${new Date(fullAt).toISOString().slice(0, 10)}`]),
  ].join(', ')
}

function formatStatus({ origin, proven, replicas }: LogStatus): string {
  const rows = replicas.map(({ endpoint, status }) =>
    status === undefined
      ? [endpoint, 'no answer']
      : [
          endpoint,
          status.role,
          ...[status.term, status.commitIndex, status.appliedIndex, status.treeSize, status.publishedSize].map(String),
          formatDisk(status.disk),
          status.version,
        ],
  )
  const warnings = warningLines(
    replicas.flatMap(({ endpoint, status }) =>
      status === undefined ? [] : [{ peerId: status.peerId, api: endpoint, warnings: status.warnings ?? [] }],
    ),
  )
  return [
    `log       ${origin}`,
    `proven    ${proven.treeSize} leaves, cosigned by a quorum ${new Date(proven.cosignedAt).toISOString()}`,
    `registry  ${proven.registryNumber} key events`,
    '',
    table(['replica', 'role', 'term', 'commit', 'applied', 'tree', 'published', 'disk', 'version'], rows),
    ...(warnings.length === 0 ? [] : ['', ...warnings]),
  ].join('\n')
}
