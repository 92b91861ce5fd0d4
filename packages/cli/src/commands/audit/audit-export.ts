/** `cipherlog audit export`: verifies that an export with proofs is complete. */
import { join } from 'node:path'
import { clusterFiles } from '@cipherlog/cluster/layout'
import { UsageError } from '@cipherlog/common/exit-codes'
import { readTrustPolicy } from '@cipherlog/common/files'
import { shortPosition } from '@cipherlog/common/positions'
import { parseMoment } from '@cipherlog/common/units'
import { ownMachines } from '@cipherlog/recovery/backup/own-machines'
import { readEarlier } from '@cipherlog/recovery/replay/earlier-checkpoints'
import { collect } from '../../arguments/arguments.ts'
import type { CliCommand } from '../../session/context.ts'
import { showSteps } from '../../terminal/progress-bar.ts'

interface ExportOptions {
  readonly policy?: string
  readonly partitionId?: string
  readonly namespace?: string
  readonly since?: number
  readonly until?: number
  readonly trustWriter?: true
  readonly acceptUnreadable?: true
  readonly verifyCertificate?: true
  readonly earlier: readonly string[]
  readonly older: readonly string[]
  readonly group: readonly string[]
  readonly archived?: boolean
  readonly machinesDir?: string
}

export function addAuditExport(audit: CliCommand): void {
  const moment = (text: string): number => parseMoment(text, Date.now())
  audit
    .command('export')
    .summary('verify that an export is complete')
    .description(
      'verify that a file from `export --proof` lacks no record, and has none that is added, repeated or changed. The exit code is 1 if it is not valid',
    )
    .argument('<export>', 'the file')
    .argument('<trail>', "a folder with a trail or a backup, the URL of a mirror, or a node's address")
    .option('--partition-id <id>', 'the id that you have noted; without it, the export must be of a whole log', idOf)
    .option('--policy <file>', 'the trust policy; default: the one in the cluster directory')
    .option('--namespace <name>', 'the namespace that the export must be of')
    .option('--since <time>', 'the export must begin at this time or earlier', moment)
    .option('--until <time>', 'the export must end at this time or later', moment)
    .option('--trust-writer', 'accept values from before rules 5, whose writer could have prepared a second content')
    .option(
      '--accept-unreadable',
      'accept records that the export lists as unreadable, although that could hide any record',
    )
    .option('--earlier <file>', 'as for `audit verify`', collect, [])
    .option('--verify-certificate', 'as for `audit verify`')
    .option('--older <folder>', 'as for `audit verify`', collect, [])
    .option('--group <folder>', 'as for `audit verify`', collect, [])
    .option('--archived', 'as for `audit verify`')
    .option('--machines-dir <folder>', "also recompute the verdicts of the application's own state machines")
    .onClosedPipe('finish')
    .handle(async ({ output, directory }, file: string, trail: string, options: ExportOptions) => {
      const { auditExportAt } = await import('../../export/audit-export.ts')
      const { exportText } = await import('@cipherlog/client/verify/export-text')
      const { older, group, archived, verifyCertificate, partitionId, namespace, trustWriter, acceptUnreadable } =
        options
      const trustPolicy = await readTrustPolicy(options.policy ?? join(directory, clusterFiles.trustPolicy))
      const verified = await auditExportAt(
        file,
        {
          trail,
          older,
          group,
          archived,
          verifyCertificate,
          onWait: (text) => output.progress(text),
          warn: (text) => output.warn(text),
        },
        {
          partitionId,
          namespace,
          since: options.since,
          until: options.until,
          trustWriter,
          acceptUnreadable,
          trustPolicy,
          earlier: await readEarlier(options.earlier, trustPolicy),
          machines: await ownMachines(options.machinesDir),
          onProgress: showSteps(output),
        },
      )
      const { since, until } = verified
      const { facts, verdict } = exportText(verified, shortPosition)
      const withDate = (each: { readonly logTime: number }) => ({ ...each, logTime: new Date(each.logTime) })
      const restores = verified.restores.map((at) => new Date(at))
      output.result(
        {
          valid: true,
          ...verified,
          since: new Date(since),
          until: new Date(until),
          leftOut: verified.leftOut.map(withDate),
          unreadableRecords: verified.unreadableRecords.map(withDate),
          partitionErasures: verified.partitionErasures.map(withDate),
          restores,
        },
        [...facts.map(([label, fact]) => `${label.padEnd(9)} ${fact}`), verdict].join('\n'),
      )
    })
}

function idOf(text: string): string {
  if (/^[0-9a-f]{32}$/i.test(text)) return text
  throw new UsageError('A partition id has 32 hex digits; `cipherlog receipt verify` shows it.')
}
