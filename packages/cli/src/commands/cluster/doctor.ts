/** `cipherlog doctor`: diagnoses a cluster or one node, and suggests a remedy for each finding. */
import { readProfile, type Profile } from '@cipherlog/client/profile'
import { merged, type Finding } from '@cipherlog/cluster/doctor/finding'
import type { Probe } from '@cipherlog/cluster/doctor/probe'
import { exitCodes } from '@cipherlog/common/exit-codes'
import { errorCode } from '@cipherlog/core'
import { CommandEnded, type CliCommand, type Context } from '../../session/context.ts'
import { style } from '../../terminal/output.ts'
import { trailHealthText } from '../../terminal/trail-health.ts'
import { liveProfile } from '../../session/session.ts'

export function addDoctor(program: CliCommand): void {
  program
    .command('doctor')
    .summary('diagnose problems and suggest remedies')
    .description(
      'diagnose the cluster and this machine, and suggest remedies, the worst problem first. The exit code is 1 if action is needed, and 69 if the cluster may be unavailable',
    )
    .option('--node <folder>', 'diagnose only the node on this host: the folder with its node.toml')
    .onClosedPipe('finish')
    .handle(async (context, { node }: { node?: string }) => {
      const { examineCluster, examineNode } = await import('@cipherlog/cluster/doctor/examine')
      const probes: Probe[] = []
      const findings = merged(
        node === undefined
          ? await examineCluster(context.output, await profileOf(context), probes)
          : await examineNode(context.output, node, probes),
      )
      const trails = probes.flatMap(({ api, trails: health }) => (health === undefined ? [] : { api, ...health }))
      const lines = trails.map((health) => `\nTrails of ${health.api}: ${trailHealthText(health)}.`)
      context.output.progress(undefined)
      context.output.result(
        { findings, trails },
        [formatFindings(context, findings), lines.join('')].join('\n').trimEnd(),
      )
      throw new CommandEnded(exitCodeOf(findings))
    })
}

/** Tells scripts whether action is needed, and whether the cluster may be unavailable. */
function exitCodeOf(findings: readonly Finding[]) {
  if (findings.some(({ severity }) => severity === 'critical')) return exitCodes.unavailable
  return findings.some(({ severity }) => severity === 'warning') ? exitCodes.refused : exitCodes.done
}

/** A local node that does not start is among the findings, so it must not end the diagnosis. */
function profileOf(context: Context): Promise<Profile> {
  return liveProfile(context).catch((error: Error) => {
    if (errorCode(error) !== 'ERR_NODE_START') throw error
    context.output.warn(error.message)
    return readProfile(context.directory)
  })
}

function formatFindings({ stdout }: Context, findings: readonly Finding[]): string {
  if (findings.length === 0) return 'Nothing is wrong.'
  const colours = { critical: 'red', warning: 'yellow', info: 'dim' } as const
  return findings
    .map(({ severity, says, action }) => {
      const title = style(stdout, colours[severity], severity.padEnd(9))
      const todo = action === undefined ? '' : `\n${' '.repeat(10)}${action}`
      return `${title} ${says.charAt(0).toUpperCase()}${says.slice(1)}.${todo}`
    })
    .join('\n')
}
