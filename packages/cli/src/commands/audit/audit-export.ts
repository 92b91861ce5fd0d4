/** `cipherlog audit export`: verifies that an export with proofs is complete. */
import { join } from 'node:path'
import { counted, toHex } from '@cipherlog/core'
import { ownMachines } from '../../admin/backup/own-machines.ts'
import { clusterFiles } from '../../admin/cluster/layout.ts'
import { collect } from '../../arguments/arguments.ts'
import { shortPosition } from '../../arguments/positions.ts'
import { parseMoment } from '../../arguments/units.ts'
import type { CliCommand } from '../../context.ts'
import { UsageError } from '../../exit-codes.ts'
import type { VerifiedExport } from '../../export/audit-export.ts'
import { readTrustPolicy } from '../../files.ts'
import { readEarlier } from '../../replay/earlier-checkpoints.ts'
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

const leftOutShownMax = 10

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
    .option('--machines-dir <folder>', 'as for `audit verify`')
    .handle(async ({ output, directory }, file: string, trail: string, options: ExportOptions) => {
      const { auditExportAt } = await import('../../export/audit-export.ts')
      const { valueText } = await import('@cipherlog/client/verify/disclosure-text')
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
      const { since, until, partition } = verified
      const leftOut = verified.leftOut.map((each) => ({ ...each, logTime: new Date(each.logTime) }))
      const unreadableRecords = verified.unreadableRecords.map((each) => ({ ...each, logTime: new Date(each.logTime) }))
      const restores = verified.restores.map((at) => new Date(at))
      output.result(
        {
          valid: true,
          ...verified,
          since: new Date(since),
          until: new Date(until),
          leftOut,
          unreadableRecords,
          restores,
        },
        formatExport(verified, partition === undefined ? '' : `, sealed as ${valueText(partition)}`),
      )
    })
}

function idOf(text: string): string {
  if (/^[0-9a-f]{32}$/i.test(text)) return text
  throw new UsageError('A partition id has 32 hex digits; `cipherlog receipt verify` shows it.')
}

function formatExport(verified: VerifiedExport, sealedAs: string): string {
  const { namespace, partitionId, since, until, records, erased, expired, leftOut, unreadable, binding, trail } =
    verified
  const time = (ms: number): string => new Date(ms).toISOString()
  const more = erased + expired - leftOutShownMax
  const verdict = binding === 'committed' ? 'valid' : 'valid, if its writers were honest'
  return [
    `namespace ${namespace}`,
    `partition ${partitionId === undefined ? 'all' : `${partitionId}${sealedAs}`}`,
    `range     from ${time(since)} until ${time(until)}`,
    `records   ${records} in the file, ${erased} erased, ${expired} past their retention`,
    ...leftOut
      .slice(0, leftOutShownMax)
      .map(({ position, logTime, because }) => `left out  ${shortPosition(position)} of ${time(logTime)}: ${because}`),
    ...(more > 0 ? [`left out  ${counted(more, 'further record')}`] : []),
    ...verified.unreadableRecords.map(
      ({ position, logTime, client }) =>
        `left out  ${shortPosition(position)} of ${time(logTime)}: listed as unreadable, written by client ${toHex(client)}`,
    ),
    ...(unreadable > verified.unreadableRecords.length
      ? [`left out  ${counted(unreadable - verified.unreadableRecords.length, 'further unreadable record')}`]
      : []),
    ...verified.restores.map(
      (at) => `restore   at ${time(at)}: the records that it has lost, if any, are in no export`,
    ),
    `trail     ${trail.origin}, cosigned ${time(trail.cosignedAt! * 1000)}`,
    `verdicts  ${trail.complete ? 'recomputed' : 'as the replicas have signed them'}`,
    unreadable === 0 ? verdict : `${verdict}, but without the content of ${counted(unreadable, 'record')}`,
  ].join('\n')
}
