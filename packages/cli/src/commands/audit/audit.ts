/** `cipherlog audit verify`: verifies a whole trail offline. */
import { existsSync } from 'node:fs'
import { readdir, stat } from 'node:fs/promises'
import { availableParallelism } from 'node:os'
import { basename, dirname, join, resolve } from 'node:path'
import type { AuditReport, TrailSource } from '@cipherlog/audit'
import type { Seen, TrustPolicy } from '@cipherlog/format'
import { CipherlogError } from '@cipherlog/core'
import { ownMachines } from '../../admin/backup/own-machines.ts'
import { clusterFiles, nodeFiles } from '../../admin/cluster/layout.ts'
import type { CliCommand } from '../../context.ts'
import { UsageError } from '../../exit-codes.ts'
import { readBytes, readTrustPolicy, textOf, unlessMissing } from '../../files.ts'
import { showSteps } from '../../terminal/progress-bar.ts'
import { shown } from '../../terminal/shown-path.ts'
import { addAuditPolicy } from './audit-policy.ts'
import { addAuditWatch } from './audit-watch.ts'
import { collect } from '../../arguments/arguments.ts'

interface VerifyOptions {
  readonly policy?: string
  readonly earlier: readonly string[]
  readonly older: readonly string[]
  readonly group: readonly string[]
  readonly filesOnly?: boolean
  readonly archived?: boolean
  readonly machinesDir?: string
  readonly store?: string
}

export function addAudit(program: CliCommand): void {
  const audit = program.command('audit').description('verify a trail, or monitor a cluster from outside')
  audit
    .command('verify')
    .summary('verify a trail offline')
    .description(
      'verify the signatures, tree, rules, verdicts and sums of a trail, offline. The exit code is 1 if it is not valid',
    )
    .argument(
      '<trail>',
      'folder with the files of a trail, such as a copy of nodes/1/data/trail; or the URL of a mirror',
    )
    .option('--policy <file>', 'the trust policy; default: the one in the cluster directory')
    .option(
      '--earlier <file>',
      'a saved checkpoint, or a disclosure, that the trail must extend; may be repeated',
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
    .option(
      '--archived',
      'also read old files that the node has moved to its archive; only for a folder that you trust',
    )
    .option('--machines-dir <folder>', "the modules of applications' state machines; default: CIPHERLOG_MACHINES_DIR")
    .option(
      '--store <folder>',
      'keep the replayed state in this private folder, so that the next run replays only new leaves',
    )
    .option('--files-only', 'check signatures, tree and digests, without recomputing verdicts and sums')
    .handle(async ({ output, directory }, trail: string, options: VerifyOptions) => {
      const [
        { auditInto },
        { withReplayStore },
        { createWorkerVerifier, trailDirectory },
        { withArchive },
        { archiveMarkerPath },
        { TrailUrls },
      ] = await Promise.all([
        import('@cipherlog/audit/store'),
        import('../../replay/kept-store.ts'),
        import('@cipherlog/audit/node'),
        import('./archived-source.ts'),
        import('@cipherlog/storage'),
        import('./trail-urls.ts'),
      ])
      const sourceOf = async (folder: string): Promise<TrailSource> => {
        const here = trailDirectory(folder)
        return options.archived === true ? withArchive(here, folder) : here
      }
      const trustPolicy = await readTrustPolicy(options.policy ?? join(directory, clusterFiles.trustPolicy))
      const isUrl = /^https?:\/\//.test(trail)
      if (isUrl && !URL.canParse(trail)) throw new UsageError(`${trail} is not a valid URL.`)
      for (const folder of [...(isUrl ? [] : [trail]), ...options.older, ...options.group])
        await requireDirectory(folder)
      // Programs get a report for any folder. For a person it would list every file as unknown.
      if (!output.json && !isUrl) requireTrail(trail, directory)
      const groups = options.group.length === 0 && !isUrl ? await groupsBeside(trail) : options.group
      const older = options.older.length === 0 && !isUrl ? await olderBeside(trail) : options.older
      const urls = new TrailUrls(output)
      const found = isUrl ? await urls.open(trail) : { trail: await sourceOf(trail), older: [], groups: [] }
      const earlier = await Promise.all(options.earlier.map((file) => readCheckpoint(file, trustPolicy)))
      const machines = await ownMachines(options.machinesDir)
      const verifier = await createWorkerVerifier({ threads: Math.min(8, availableParallelism()) })
      try {
        const auditOptions = {
          now: Date.now,
          trustPolicy,
          verifier,
          earlier,
          machines,
          olderGenerations: older.length > 0 ? await Promise.all(older.map(sourceOf)) : found.older,
          groups: [...found.groups, ...(await Promise.all(groups.map(sourceOf)))],
          replay: options.filesOnly !== true,
          onProgress: showSteps(output),
        }
        const warn = (text: string): void => output.warn(text)
        const kept =
          options.store === undefined
            ? undefined
            : { folder: resolve(options.store), cluster: trustPolicy.cluster, warn }
        const report = await withReplayStore(kept, (store) => auditInto(store, found.trail, auditOptions))
        urls.requireAnswers()
        output.progress(undefined)
        output.result(report, formatReport(report))
        if (options.archived !== true && existsSync(join(trail, archiveMarkerPath))) {
          output.note('The node has moved old files of this trail to its archive: add --archived to read them there.')
        }
        if (!report.valid) throw notValid(report)
      } finally {
        await verifier.close()
      }
    })
  addAuditPolicy(audit)
  addAuditWatch(audit)
}

/** The trails from before a restore, in a data directory or a backup, oldest first. Without them nothing could be replayed. */
async function olderBeside(trail: string): Promise<string[]> {
  const path = resolve(trail)
  const names = basename(path) === 'trail' ? await readdir(dirname(path)) : []
  const generations = names
    .flatMap((name) => /^trail-(\d+)$/.exec(name)?.[1] ?? [])
    .sort((a, b) => Number(a) - Number(b))
  const trails = generations.map((generation) => `${path}-${generation}`)
  // A trail that a node is still fetching has no checkpoint.
  return trails.every((each) => existsSync(join(each, 'checkpoint'))) ? trails : []
}

/** The trails of groups in the data directory of a node, whose own trail is that of the root log. */
async function groupsBeside(trail: string): Promise<string[]> {
  const folder = join(dirname(resolve(trail)), 'groups')
  const groups = (await unlessMissing(readdir(folder))) ?? []
  const trails = groups.map((group) => join(folder, group, 'trail'))
  // A group that has just begun has not published anything yet.
  return trails.filter((each) => existsSync(join(each, 'checkpoint')))
}

/**
 * Size and root of the checkpoint in a file. A C2SP checkpoint was verified before it was saved. A disclosure comes from
 * somebody else, so it is verified here: a forged one must not accuse the log.
 */
async function readCheckpoint(file: string, trustPolicy: TrustPolicy): Promise<Seen & { readonly origin?: string }> {
  const { beginsAsDisclosure, disclosureBytesMax } = await import('@cipherlog/format/disclosure')
  const bytes = await readBytes(file, disclosureBytesMax)
  if (beginsAsDisclosure(bytes)) {
    const { verifyDisclosure } = await import('@cipherlog/client/verify')
    // The checkpoint does not depend on the writer.
    const { origin, size, rootHash } = verifyDisclosure({
      disclosure: bytes,
      trustPolicy,
      trustWriter: true,
    }).checkpoint
    return { origin, treeSize: size, rootHash }
  }
  const { parseCheckpoint, parseNote } = await import('@cipherlog/merkle/verify')
  const note = textOf(bytes, file)
  try {
    const { size, rootHash } = parseCheckpoint(parseNote(note).text)
    return { treeSize: size, rootHash }
  } catch (cause) {
    if (!(cause instanceof CipherlogError)) throw cause
    throw new CipherlogError('ERR_FILE', `${file} is not a checkpoint: ${cause.message}`, { cause })
  }
}

async function requireDirectory(path: string): Promise<void> {
  if ((await unlessMissing(stat(path)))?.isDirectory() === true) return
  throw new CipherlogError(
    'ERR_FILE',
    `${path} is not a folder; name the folder that holds \`checkpoint\` and \`tile/\`.`,
  )
}

function requireTrail(folder: string, directory: string): void {
  if (['checkpoint', 'tile'].some((name) => existsSync(join(folder, name)))) return
  const example = shown(join(nodeFiles(directory, 1).dataDirectory, 'trail'))
  throw new CipherlogError(
    'ERR_AUDIT_INVALID',
    `${folder} is not a trail: it has neither \`checkpoint\` nor \`tile/\`. A node keeps its trail in a folder such as ${example}.`,
  )
}

function notValid({ problems }: AuditReport): CipherlogError {
  const [first] = problems
  const more = problems.length > 1 ? ` and ${problems.length - 1} more` : ''
  const what = first === undefined ? 'It has no checkpoint.' : `${first.where}: ${first.message}`
  return new CipherlogError('ERR_AUDIT_INVALID', `The trail is not valid (${first?.code ?? 'empty'}${more}). ${what}`, {
    details: { problems: problems.length },
  })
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
  return [
    `trail     ${report.origin ?? `of cluster ${report.cluster ?? 'unknown'}, without a valid checkpoint`}`,
    `tree      ${report.treeSize} leaves, root ${report.rootHash ?? 'unknown'}`,
    `cosigned  ${cosigned}, by a quorum`,
    `leaves    ${counts(report.leaves)}`,
    `verdicts  ${counts(report.verdicts)}`,
    `replayed  ${report.leavesReplayed} leaves, ${report.proofsChecked} proofs checked`,
    ...(report.groups ?? []).map(({ group, treeSize, leavesReplayed, verdicts }) =>
      treeSize === 0
        ? `group     ${group}: no trail`
        : `group     ${group}: ${treeSize} leaves, ${leavesReplayed} replayed; verdicts ${counts(verdicts)}`,
    ),
    ...(transactions === undefined
      ? []
      : [`commits   ${transactions.committed} across groups, ${transactions.whole} applied whole`]),
    ...findings.map(({ code, where, message }) => `finding   ${code}, ${where}: ${message}`),
    ...report.problems.map(({ code, where, message }) => `PROBLEM   ${code}, ${where}: ${message}`),
    !report.valid ? 'NOT VALID' : report.complete ? 'valid' : 'valid, as far as it could be checked: see the findings',
  ].join('\n')
}
