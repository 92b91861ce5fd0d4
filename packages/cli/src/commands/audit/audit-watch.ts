/** `cipherlog audit watch` follows a log as a service, and `cipherlog audit evidence` checks what that has found. */
import { dirname, join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { clusterFiles } from '@cipherlog/cluster/layout'
import { UsageError } from '@cipherlog/common/exit-codes'
import { readText, replaceContent, readTrustPolicy } from '@cipherlog/common/files'
import { parseDuration } from '@cipherlog/common/units'
import { toHex } from '@cipherlog/core'
import type { GroupReport, ReplicaReport, WatchReport } from '@cipherlog/services/monitor/log-watch'
import { Option } from 'commander'
import { oneOf } from '../../arguments/arguments.ts'
import type { CliCommand } from '../../session/context.ts'
import { liveProfile } from '../../session/session.ts'

interface WatchOptions {
  readonly policy?: string
  readonly state?: string
  readonly every: number
  readonly depth: string
  readonly once?: boolean
  readonly verifyCertificate?: true
}

const depths = ['checkpoints', 'records', 'events'] as const

export function addAuditWatch(audit: CliCommand): void {
  audit
    .command('watch')
    .summary('monitor a cluster for split views')
    .description(
      'monitor all logs of a cluster from outside, and print who did what. If a log shows two histories, the command writes a file of evidence and exits with code 1',
    )
    .argument('[url...]', 'replicas or copies of the trail; default: the endpoints of --dir')
    .option('--policy <file>', 'the trust policy; default: the one in the cluster directory')
    .option('--state <file>', 'the file that keeps the verified state; default: audit-watch.json beside the policy')
    .addOption(new Option('--every <time>', 'time between two checks').argParser(parseDuration).default(10_000, '10s'))
    .option(
      '--depth <depth>',
      'checkpoints; records, which also hashes them; or events, which also prints them',
      'events',
    )
    .option('--verify-certificate', 'as for `audit verify`')
    .option('--once', 'check once and exit')
    .handle(async (context, urls: readonly string[], options: WatchOptions) => {
      const { output, directory, stopSignal } = context
      const depth = oneOf(options.depth, depths, 'depth')
      const policyFile = options.policy ?? join(directory, clusterFiles.trustPolicy)
      const stateFile = resolve(options.state ?? join(dirname(policyFile), 'audit-watch.json'))
      const endpoints = urls.length > 0 ? urls : (await liveProfile(context)).endpoints
      const wrong = endpoints.find((url) => !/^https?:$/.test(URL.canParse(url) ? new URL(url).protocol : ''))
      if (wrong !== undefined) throw new UsageError(`${wrong} is not a URL such as https://10.0.0.1:7443.`)
      const plain = options.verifyCertificate && endpoints.find((url) => !url.startsWith('https://'))
      if (plain !== undefined)
        throw new UsageError(`--verify-certificate is for URLs that begin with https://, unlike ${plain}.`)
      const [{ LogWatch }, { remoteTrail }] = await Promise.all([
        import('@cipherlog/services/monitor/log-watch'),
        import('@cipherlog/services/monitor/remote-trail'),
      ])
      const { eventLines, readState, silenceOf, withEvidence } =
        await import('@cipherlog/services/monitor/watch-results')
      const stop = stopSignal()
      const watch = new LogWatch({
        trails: endpoints.map((url) => remoteTrail(url, options.verifyCertificate)),
        trustPolicy: await readTrustPolicy(policyFile),
        depth,
        state: await readState(stateFile),
      })
      let printed = ''
      while (!stop.aborted) {
        let report: WatchReport
        try {
          report = await watch.look()
        } catch (error) {
          throw await withEvidence(error, dirname(stateFile))
        }
        const { state, replicas, groups, timeline, unread } = report
        const [entries, gaps] = eventLines(report)
        const silence = silenceOf(report)
        const lines = [...replicas.map(formatReplica), ...formatGroups(report), ...gaps]
        const text = [...lines, ...(silence === undefined ? [] : [silence.message])].join('\n')
        if (text !== printed || entries.length > 0) {
          const { origin, size } = state ?? {}
          const found = { time: new Date(), origin, size, replicas, groups, silent: silence !== undefined }
          output.result({ ...found, timeline, unread }, [...entries, text].join('\n'))
        }
        // After a crash, an entry is better printed twice than never.
        if (state !== undefined) await replaceContent(stateFile, JSON.stringify(state))
        printed = text
        if (options.once === true) {
          if (silence !== undefined) throw silence
          return
        }
        await sleep(options.every, undefined, { signal: stop }).catch(() => undefined)
      }
    })
  audit
    .command('evidence')
    .description('verify evidence of a split view, offline. The exit code is 1 if it shows none')
    .argument('<file>', 'the evidence that `audit watch` or a witness wrote')
    .option('--policy <file>', 'the trust policy of the log; without it, check the printed cluster yourself')
    .onClosedPipe('finish')
    .handle(async ({ output, readPolicy }, file: string, { policy }: { readonly policy?: string }) => {
      const { describeSplitView, verifySplitView } = await import('@cipherlog/registry')
      const trustPolicy = policy === undefined ? undefined : await readPolicy(policy)
      const found = verifySplitView(await readText(file), { trustPolicy })
      const { origin, cluster, logKeys, checkpoints } = found
      const signers = cluster === undefined ? `signed by ${logKeys.join(', ')}` : `cluster ${toHex(cluster)}`
      output.result(
        { origin, cluster, logKeys, checkpoints: checkpoints.map(({ size, rootHash }) => ({ size, rootHash })) },
        `${describeSplitView(found)}\n${signers}`,
      )
      if (trustPolicy === undefined)
        output.note('Compare this with the log that you know, or name its trust policy with --policy.')
    })
}

function formatReplica({ url, size, witnessedSize, problem }: ReplicaReport): string {
  const witnessed = witnessedSize === undefined ? '' : `, ${witnessedSize} of them witnessed`
  return `${url}  ${size === undefined ? '' : `${size} leaves${witnessed}`}${problem === undefined ? '' : `  PROBLEM: ${problem}`}`
}

/**
 * Summarizes all healthy groups in one line, and omits ended groups that no node keeps. A problem of a whole node is
 * reported in the line of that node.
 */
export function formatGroups({ replicas, groups }: Pick<WatchReport, 'replicas' | 'groups'>): string[] {
  const faulty = new Set(replicas.flatMap(({ url, problem }) => (problem === undefined ? [] : [new URL(url).origin])))
  const problemsOf = ({ problems }: GroupReport): (readonly [string, string])[] =>
    Object.entries(problems).filter(([url]) => !faulty.has(new URL(url).origin))
  const isSound = (group: GroupReport): boolean => group.size !== undefined && problemsOf(group).length === 0
  const sound = groups.filter(isSound)
  const leaves = sound.reduce((sum, { size }) => sum + size!, 0)
  const others = groups.filter((each) => !isSound(each) && !(each.ended && each.size === undefined))
  return [
    ...(sound.length === 0 ? [] : [`${sound.length} ${sound.length === 1 ? 'group' : 'groups'}  ${leaves} leaves`]),
    ...others.flatMap((each) => [
      `group ${each.group}  ${each.size === undefined ? 'no log' : `${each.size} leaves`}`,
      ...problemsOf(each).map(([url, problem]) => `  ${url}  PROBLEM: ${problem}`),
    ]),
  ]
}
