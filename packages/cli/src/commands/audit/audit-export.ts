/** `cipherlog audit export`: verifies that an export with proofs is complete, or checks only its events, offline. */
import { readEarlier } from '@cipherlog/auditor/earlier-checkpoints'
import { UsageError } from '@cipherlog/common/exit-codes'
import { shortPosition } from '@cipherlog/common/positions'
import { parseMoment } from '@cipherlog/common/units'
import { ownMachines } from '@cipherlog/recovery/backup/own-machines'
import type { MatchOptions } from '@cipherlog/verify/export/match-events'
import { collect, hexBytes, noteTimes } from '../../arguments/arguments.ts'
import type { CliCommand } from '../../session/context.ts'
import type { Output } from '../../terminal/output.ts'
import { showSteps } from '../../terminal/progress-bar.ts'
import { readPolicyChain } from './policy-chain-file.ts'

interface ExportOptions {
  readonly eventsOnly?: true
  readonly writerKey?: readonly Uint8Array[]
  readonly policyChain?: string
  readonly policy?: string
  readonly partitionId?: string
  readonly namespace?: string
  readonly since?: number
  readonly until?: number
  readonly trustWriter?: true
  readonly acceptUnreadable?: true
  readonly allowUnproven?: true
  readonly verifyCertificate?: true
  readonly earlier: readonly string[]
  /** From `cipherlog verify`: those of `earlier` that may have come with the export. */
  readonly received?: readonly string[]
  readonly knownEvent?: MatchOptions['knownEvent']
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
      'verify that an export with proofs lacks no record, and has none that is added, repeated or changed. The numbered events of a partition need no trail. The exit code is 1 if it is not valid',
    )
    .argument('<export>', 'the file')
    .argument('[trail]', "a folder with a trail or a backup, the URL of a mirror, or a node's address")
    .option(
      '--events-only',
      'without a trail: accept a self-contained export whose records are authentic, even if others may be missing',
    )
    .option(
      '--partition-id <id>',
      'the id that you have noted; the export of a partition needs it, unless you give --events-only',
      idOf,
    )
    .option('--policy <file>', 'the trust policy; default: the one in the cluster directory')
    .option('--namespace <name>', 'the namespace that the export must be of')
    .option('--since <time>', 'the export must begin at this time or earlier', moment)
    .option('--until <time>', 'the export must end at this time or later', moment)
    .option('--trust-writer', 'accept values from before rules 5, whose writer could have prepared a second content')
    .option(
      '--accept-unreadable',
      'accept records that the export lists as unreadable, although that could hide any record',
    )
    .option(
      '--allow-unproven',
      'accept records that the exporter has chosen to withhold, or that this check cannot prove',
    )
    .option(
      '--writer-key <hex>',
      'refuse self-contained records unless one of these public keys has signed each; may be repeated',
      (text, before: readonly Uint8Array[] = []) => [...before, hexBytes(text, 32, '--writer-key')],
    )
    .option(
      '--policy-chain <file>',
      "refuse a self-contained export that disagrees with this newer copy of the trail's policy-chain",
    )
    .option('--earlier <file>', 'as for `audit verify`', collect, [])
    .option('--verify-certificate', 'as for `audit verify`')
    .option('--older <folder>', 'as for `audit verify`', collect, [])
    .option('--group <folder>', 'as for `audit verify`', collect, [])
    .option('--archived', 'as for `audit verify`')
    .option('--machines-dir <folder>', "also recompute the verdicts of the application's own state machines")
    .onClosedPipe('finish')
    .handle(async ({ output, readPolicy }, file: string, trail: string | undefined, options: ExportOptions) => {
      const { partitionId, namespace, since, until, trustWriter, allowUnproven, writerKey: writerKeys } = options
      noteTimes(output, { since, until })
      const trustPolicy = await readPolicy(options.policy)
      const policyChain = options.policyChain === undefined ? undefined : await readPolicyChain(options.policyChain)
      const scope = { partitionId, namespace, since, until, knownEvent: options.knownEvent }
      const demands = { ...scope, trustPolicy, trustWriter, allowUnproven, writerKeys, policyChain }
      await (trail === undefined
        ? showEvents(output, file, demands, options.eventsOnly === true)
        : showVerdict(output, file, trail, demands, options))
    })
}

type Demands = Omit<MatchOptions, 'onEvent' | 'onProgress'>

const withDate = <T extends { readonly logTime: number }>(each: T) => ({ ...each, logTime: new Date(each.logTime) })
const factLines = (facts: readonly (readonly [string, string])[]): string[] =>
  facts.map(([label, fact]) => `${label.padEnd(9)} ${fact}`)

/** Neither the text nor the JSON says "valid", so that no script can mistake this step for the other. */
async function showEvents(output: Output, file: string, demands: Demands, acceptsPart: boolean): Promise<void> {
  const { matchExportAt } = await import('@cipherlog/auditor/audit-export')
  const { eventsText, notComplete } = await import('@cipherlog/verify/export/export-text')
  const matched = await matchExportAt(file, demands, showSteps(output))
  if (!matched.isComplete && !acceptsPart) throw notComplete(matched)
  const { facts, headline, says } = eventsText(matched)
  output.result(
    {
      ...matched,
      since: new Date(matched.since),
      until: new Date(matched.until),
      asOf: new Date(matched.asOf),
      unreadableRecords: matched.unreadableRecords.map(withDate),
      restores: matched.restores.map((each) => ({ ...each, startedAt: new Date(each.startedAt) })),
    },
    [...factLines(facts), `${headline}. ${says}`].join('\n'),
  )
}

async function showVerdict(
  output: Output,
  file: string,
  trail: string,
  demands: Demands,
  options: ExportOptions,
): Promise<void> {
  const { auditExportAt } = await import('@cipherlog/auditor/audit-export')
  const { exportText } = await import('@cipherlog/verify/export/export-text')
  const { older, group, archived, verifyCertificate, acceptUnreadable } = options
  const { received = [] } = options
  const own = options.earlier.filter((name) => !received.includes(name))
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
      ...demands,
      acceptUnreadable,
      earlier: await readEarlier(own, demands.trustPolicy),
      machines: await ownMachines(options.machinesDir),
      onProgress: showSteps(output),
    },
    await readEarlier(received, demands.trustPolicy),
  )
  const { since, until, asOf } = verified
  const { facts, verdict, caveat } = exportText(verified, shortPosition)
  output.result(
    {
      valid: true,
      ...verified,
      since: new Date(since),
      until: new Date(until),
      ...(asOf !== undefined && { asOf: new Date(asOf) }),
      leftOut: verified.leftOut.map(withDate),
      omissions: verified.omissions.map(withDate),
      unreadableRecords: verified.unreadableRecords.map(withDate),
      partitionErasures: verified.partitionErasures.map(withDate),
      restores: verified.restores.map((at) => new Date(at)),
    },
    [...factLines(facts), verdict, ...(caveat === undefined ? [] : [caveat])].join('\n'),
  )
}

function idOf(text: string): string {
  if (/^[0-9a-f]{32}$/i.test(text)) return text
  throw new UsageError('A partition id has 32 hex digits; `cipherlog receipt verify` shows it.')
}
