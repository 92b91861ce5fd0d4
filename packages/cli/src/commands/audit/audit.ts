/** `cipherlog audit verify`: verifies a whole trail offline. */
import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import type { AcceptedGaps, AuditReport } from '@cipherlog/audit'
import { checkpointAge, formatAge, servedAgeMsMax } from '@cipherlog/audit/checkpoint-age'
import { timelineLines } from '@cipherlog/audit/timeline-entries'
import { readEarlier } from '@cipherlog/auditor/earlier-checkpoints'
import { nodeFiles } from '@cipherlog/cluster/layout'
import { shown } from '@cipherlog/common/shown-path'
import { parseDuration } from '@cipherlog/common/units'
import { CipherlogError } from '@cipherlog/core'
import { ownMachines } from '@cipherlog/recovery/backup/own-machines'
import type { CliCommand } from '../../session/context.ts'
import { showSteps } from '../../terminal/progress-bar.ts'
import { collect, acceptLossHelp } from '../../arguments/arguments.ts'
import { addAuditExport } from './audit-export.ts'
import { addAuditPage } from './audit-page.ts'
import { addAuditPolicy } from './audit-policy.ts'
import { addAuditWatch } from './audit-watch.ts'

interface VerifyOptions extends AcceptedGaps {
  readonly policy?: string
  readonly earlier: readonly string[]
  readonly older: readonly string[]
  readonly group: readonly string[]
  readonly filesOnly?: boolean
  readonly archived?: boolean
  readonly machinesDir?: string
  readonly store?: string
  readonly maxAge?: number
  readonly acceptLoss?: readonly string[]
  readonly verifyCertificate?: true
}

export function addAudit(program: CliCommand): void {
  const audit = program.command('audit').description('verify a trail or an export, or monitor a cluster from outside')
  audit
    .command('verify')
    .summary('verify a trail offline')
    .description(
      'verify the signatures, tree, rules, verdicts and sums of a trail, offline. The exit code is 1 if it is not valid, or lacks a part that you have not accepted',
    )
    .argument(
      '<trail>',
      "a folder with a trail, such as a copy of nodes/1/data/trail, or with a backup; the URL of a mirror; or a node's address",
    )
    .option('--policy <file>', 'the trust policy; default: the one in the cluster directory')
    .option(
      '--earlier <file>',
      'a checkpoint, receipt, disclosure, report of the page or state of `audit watch` that the trail must extend; may be repeated',
      collect,
      [],
    )
    .option(
      '--older <folder>',
      'trail of an older generation, oldest first; may be repeated; default: those beside the trail',
      collect,
      [],
    )
    .option(
      '--group <folder>',
      "the trail of a group; may be repeated; default: the groups in the node's data folder that holds the trail",
      collect,
      [],
    )
    .option('--allow-missing-bodies', 'accept a trail without ciphertext, such as a mirror; no proof is checked then')
    .option('--allow-missing-generations', 'accept that a trail from before a restore is missing')
    .option('--allow-missing-groups', 'accept that groups are not checked because their trails are missing')
    .option(
      '--archived',
      'also read old files that the node has moved to its archive; only for a folder that you trust',
    )
    .option('--machines-dir <folder>', "the modules of applications' state machines; default: CIPHERLOG_MACHINES_DIR")
    .option(
      '--store <folder>',
      'keep the replayed state in this private folder, so that the next run replays only new leaves',
    )
    .option(
      '--max-age <time>',
      'refuse a trail whose checkpoint a quorum signed longer ago; default: 10m for a URL, and no limit for a folder',
      parseDuration,
    )
    .option(
      '--verify-certificate',
      'refuse a server without a certificate from a known CA; NODE_EXTRA_CA_CERTS adds one',
    )
    .option('--accept-loss <position>', acceptLossHelp, collect)
    .option('--files-only', 'check signatures, tree and digests of every log, without recomputing verdicts and sums')
    .onClosedPipe('finish')
    .handle(async ({ output, directory, readPolicy }, trail: string, options: VerifyOptions) => {
      const [{ auditTrails, notValid, openTrails }, { withReplayStore }, { archiveMarkerPath }] = await Promise.all([
        import('@cipherlog/auditor/trails'),
        import('@cipherlog/auditor/kept-store'),
        import('@cipherlog/storage'),
      ])
      const trustPolicy = await readPolicy(options.policy)
      const { older, group, archived, verifyCertificate, maxAge } = options
      const onWait = (text: string): void => output.progress(text)
      const warn = (text: string): void => output.warn(text)
      const trails = await openTrails({ trail, older, group, archived, verifyCertificate, onWait, warn }, trustPolicy)
      // Programs get a report for any folder. For a person it would list every file as unknown.
      if (!output.json && existsSync(trail)) requireTrail(trail, directory)
      const auditOptions = {
        trustPolicy,
        earlier: await readEarlier(options.earlier, trustPolicy),
        machines: await ownMachines(options.machinesDir),
        replay: options.filesOnly !== true,
        ageMsMax: maxAge ?? (trails.isServed ? servedAgeMsMax : undefined),
        allowMissingBodies: options.allowMissingBodies,
        allowMissingGenerations: options.allowMissingGenerations,
        allowMissingGroups: options.allowMissingGroups,
        acceptedLosses: options.acceptLoss,
        onProgress: showSteps(output),
      }
      const kept =
        options.store === undefined ? undefined : { folder: resolve(options.store), cluster: trustPolicy.cluster, warn }
      const report = await withReplayStore(kept, (store) => auditTrails(store, trails, auditOptions))
      output.progress(undefined)
      output.result(report, formatReport(report))
      const ageMs = ageOf(report) ?? 0
      if (ageMs < 0)
        warn(`The checkpoint is dated ${formatAge(ageMs)}. Check the clocks of the nodes and of this machine.`)
      if (options.archived !== true && existsSync(join(trail, archiveMarkerPath))) {
        output.note('The node has moved old files of this trail to its archive: add --archived to read them there.')
      }
      if (!report.valid) throw notValid(report)
    })
  addAuditExport(audit)
  addAuditPage(audit)
  addAuditPolicy(audit)
  addAuditWatch(audit)
}

const ageOf = ({ cosignedAt }: AuditReport): number | undefined =>
  cosignedAt === undefined ? undefined : checkpointAge(cosignedAt, Date.now())

function requireTrail(folder: string, directory: string): void {
  if (['checkpoint', 'tile', 'backup.json'].some((name) => existsSync(join(folder, name)))) return
  const example = shown(join(nodeFiles(directory, 1).dataDirectory, 'trail'))
  throw new CipherlogError(
    'ERR_AUDIT_INVALID',
    `${folder} is not a trail: it has neither \`checkpoint\` nor \`tile/\`. A node keeps its trail in a folder such as ${example}.`,
  )
}

export function formatReport(report: AuditReport): string {
  const counts = (of: Readonly<Record<string, number>>): string =>
    Object.entries(of)
      .map(([name, count]) => `${name} ${count}`)
      .join(', ') || 'none'
  const { transactions } = report
  // A mirror has no bodies at all, which is a finding for every tile.
  const [bodies, ...further] = report.findings.filter(({ code }) => code === 'bodies not available')
  const findings = report.findings
    .filter((finding) => !further.includes(finding))
    .map((finding) =>
      finding === bodies && further.length > 0 ? { ...finding, where: `${finding.where} and further files` } : finding,
    )
  const cosigned = report.cosignedAt === undefined ? 'never' : new Date(report.cosignedAt * 1000).toISOString()
  const ageMs = ageOf(report)
  return [
    `trail     ${report.origin ?? `of cluster ${report.cluster ?? 'unknown'}, without a valid checkpoint`}`,
    `tree      ${report.treeSize} leaves, root ${report.rootHash ?? 'unknown'}`,
    `cosigned  ${cosigned}, by a quorum${ageMs === undefined ? '' : `, ${formatAge(ageMs)}`}`,
    `leaves    ${counts(report.leaves)}`,
    `verdicts  ${counts(report.verdicts)}`,
    `replayed  ${report.leavesReplayed} leaves, ${report.proofsChecked} proofs checked`,
    ...(report.groups ?? []).map(({ group, treeSize, leavesReplayed, proofsChecked, verdicts }) =>
      treeSize === 0
        ? `group     ${group}: no trail`
        : `group     ${group}: ${treeSize} leaves, ${leavesReplayed} replayed, ${proofsChecked} proofs checked; verdicts ${counts(verdicts)}`,
    ),
    ...(transactions === undefined
      ? []
      : [`commits   ${transactions.committed} across groups, ${transactions.whole} applied whole`]),
    ...timelineLines(report.timeline).map((line) => `timeline  ${line}`),
    ...findings.map(({ code, where, message }) => `finding   ${code}, ${where}: ${message}`),
    ...report.problems.map(({ code, where, message }) => `PROBLEM   ${code}, ${where}: ${message}`),
    !report.valid
      ? report.problems.every(({ code }) => code === 'ERR_AUDIT_PARTIAL')
        ? 'NOT FULLY CHECKED'
        : 'NOT VALID'
      : report.lostValues
        ? 'valid, apart from the accepted losses'
        : report.complete
          ? 'valid'
          : 'valid, as far as it could be checked: see the findings',
  ].join('\n')
}
