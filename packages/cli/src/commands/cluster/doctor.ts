/** `cipherlog doctor`: diagnoses a cluster or one node, and suggests a remedy for each finding. */
import { readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { CipherlogError, errorCode } from '@cipherlog/core'
import { listNodes } from '@cipherlog/cluster/layout'
import { readProfile, type Profile } from '@cipherlog/client/profile'
import { CommandEnded, type CliCommand, type Context } from '../../session/context.ts'
import { merged, type Finding } from '@cipherlog/cluster/doctor/finding'
import type { Probe } from '@cipherlog/cluster/doctor/probe'
import { exitCodes } from '@cipherlog/common/exit-codes'
import { unlessMissing } from '@cipherlog/common/files'
import { style } from '../../terminal/output.ts'
import { trailHealthText } from '../../terminal/trail-health.ts'
import { shown } from '@cipherlog/common/shown-path'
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
      const probes: Probe[] = []
      const findings = merged(
        await (node === undefined ? examineCluster(context, probes) : examineNode(context, node, probes)),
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

/** @param probes - receives the answers of the replicas. */
async function examineCluster(context: Context, probes: Probe[]): Promise<Finding[]> {
  const profile = await liveProfile(context).catch((error: Error) => {
    if (errorCode(error) !== 'ERR_NODE_START') throw error
    context.output.warn(error.message)
    return readProfile(context.directory)
  })
  const { judge, peerPorts, unasked } = await import('@cipherlog/cluster/doctor/judge')
  const { findClosedPorts, probe } = await import('@cipherlog/cluster/doctor/probe')
  context.output.progress('Asking the replicas …')
  probes.push(...(await Promise.all(profile.endpoints.map(probe))))
  probes.push(...(await Promise.all(unasked(probes).map(probe))))
  const closedPorts = await findClosedPorts(peerPorts(probes))
  const nodes = (await listNodes(context.directory)).map(({ directory }) => examineFiles(directory))
  return [
    ...judge({ probes, closedPorts, endpoints: profile.endpoints }),
    ...(await examineLog(context, profile, probes)),
    ...(await examineFolder(profile)),
    ...(await Promise.all(nodes)).flat(),
  ]
}

/**
 * Checks that a client can verify the log from here, because all replicas may answer without a quorum of valid signatures.
 * The log must extend what the client of this directory has verified.
 * Then checks the recovery kits that the log lists, compares the keys with the grants, and looks for exposed indexes.
 */
async function examineLog(context: Context, profile: Profile, probes: readonly Probe[]): Promise<Finding[]> {
  if (probes.every(({ status }) => status === undefined)) return []
  context.output.progress('Verifying the log …')
  const { judgeKits } = await import('@cipherlog/recovery/kit/key-findings')
  const { judgeAccess } = await import('@cipherlog/cluster/doctor/access-findings')
  const { judgeCircuits, judgeIndexes } = await import('@cipherlog/client/access')
  const { connectWithMemory, judgeGroupHistories, judgeHistory } =
    await import('@cipherlog/cluster/doctor/history-findings')
  try {
    const log = await connectWithMemory(profile)
    try {
      await log.status()
      const { registry } = log.view.current
      return [
        ...(await judgeGroupHistories(log)),
        ...judgeKits(registry, profile),
        ...judgeAccess(log),
        ...judgeIndexes(registry),
        ...judgeCircuits(registry),
      ]
    } finally {
      await log.close()
    }
  } catch (error) {
    const code = errorCode(error)
    if (code === undefined) throw error
    const contradiction = error instanceof CipherlogError ? judgeHistory(error) : undefined
    if (contradiction !== undefined) return [contradiction]
    const sentence = (error as Error).message.replace(/\.$/, '')
    return [
      {
        code: 'log-unproven',
        severity: 'critical',
        subject: 'cluster',
        says: `clients on this machine cannot use the log (${code}: ${sentence})`,
        action: 'follow the advice in this error; docs/ERRORS.md has more',
      },
    ]
  }
}

/** Finds secret files that are exposed or were left behind. */
async function examineFolder({ directory, keyringFile }: Profile): Promise<Finding[]> {
  const findings: Finding[] = []
  const keyring = await unlessMissing(stat(keyringFile))
  if (keyring === undefined) {
    findings.push({
      code: 'keyring-missing',
      severity: 'warning',
      subject: 'this machine',
      says: `the keyring ${shown(keyringFile)} is missing`,
      action: 'put a copy back, or make a new directory from a recovery kit: `cipherlog kit recover FILE --dir FOLDER`',
    })
  } else if (isOpen(keyring.mode)) {
    findings.push({
      code: 'keyring-readable',
      severity: 'warning',
      subject: 'this machine',
      says: `other users of this machine can read ${shown(keyringFile)}, which only its passphrase protects then`,
      action: `chmod 600 ${shown(keyringFile)}`,
    })
  }
  const { generatedPassphraseFile } = await import('@cipherlog/client/cluster-folder')
  const generated = generatedPassphraseFile(keyringFile)
  if ((await unlessMissing(stat(generated))) !== undefined) {
    findings.push({
      code: 'keys-beside-data',
      severity: 'warning',
      subject: 'this machine',
      says: `the keys lie beside the data: anyone with a copy of this folder can read everything, because ${shown(generated)} opens the keyring`,
      action: 'before you store real data, choose a passphrase with `cipherlog keys change-passphrase`',
    })
  }
  const hosts = join(directory, 'hosts')
  for (const name of await namesIn(hosts)) {
    if (!(await namesIn(join(hosts, name))).includes('node.keys')) continue
    findings.push({
      code: 'keys-left-here',
      severity: 'warning',
      subject: 'this machine',
      says: `${shown(join(hosts, name))} still has the keys of a replica, which must run only once`,
      action: 'move this folder to its host, or delete it if it is there',
    })
  }
  return findings
}

/** Whether users other than the owner may read a file. Windows has no such modes. */
const isOpen = (mode: number): boolean => process.platform !== 'win32' && (mode & 0o044) !== 0

/** Returns no names if the path is not a folder. */
async function namesIn(folder: string): Promise<string[]> {
  try {
    return await readdir(folder)
  } catch (error) {
    if (['ENOENT', 'ENOTDIR'].includes((error as NodeJS.ErrnoException).code ?? '')) return []
    throw error
  }
}

/** Settings and files of a node on this machine, whether it runs or not. */
async function examineFiles(folder: string): Promise<Finding[]> {
  const { checkConfig } = await import('@cipherlog/server')
  const file = join(folder, 'node.toml')
  const { problems, warnings, isRunning } = await checkConfig({ file, env: {}, flags: {} })
  const subject = `node in ${shown(folder)}`
  // A node starts without the folder of its archive. An invalid setting has the file as its source instead.
  const away = problems.filter(
    ({ details }) => details['path'] === 'archive.location' && !String(details['source']).startsWith(file),
  )
  const fatal = problems.filter((problem) => !away.includes(problem))
  return [
    ...away.map(({ details }): Finding => ({
      code: 'archive-fails',
      severity: 'warning',
      subject: String(details['source']),
      says: `the archive folder ${shown(String(details['source']))} is missing`,
      action: 'mount its disk, or create the folder if the archive is new',
    })),
    ...fatal.map(({ code, message }): Finding => ({
      code: 'start-fails',
      // Not critical, because the other replicas may still have a quorum.
      severity: 'warning',
      subject: `${subject}: ${code}`,
      says: `${subject} ${isRunning ? 'will not start again' : 'does not start'} (${code}: ${message.replace(/\.$/, '')})`,
      action: 'follow the advice in this error',
    })),
    ...warnings.map((warning): Finding => ({
      code: 'setting-incomplete',
      severity: 'warning',
      subject: `${subject}: ${warning}`,
      says: warning,
      action: `correct ${shown(file)}, and reload the node`,
    })),
  ]
}

/** Checks the node on this host: its files, its own findings, and its connections to its peers. */
async function examineNode({ output }: Context, folder: string, probes: Probe[]): Promise<Finding[]> {
  const findings = await examineFiles(folder)
  const { configuredAddresses, loadConfig } = await import('@cipherlog/server')
  const { findClosedPorts, probe } = await import('@cipherlog/cluster/doctor/probe')
  const { peersAddress } = await import('@cipherlog/cluster/node-files')
  const loaded = await loadConfig({ file: join(folder, 'node.toml'), env: {}, flags: {} }).catch(() => undefined)
  // The wrong setting is among the findings.
  if (loaded === undefined) return findings
  output.progress('Asking the node …')
  const { localApi } = configuredAddresses(loaded.config)
  probes.push(await probe(localApi))
  const { failure, findings: said = [] } = probes[0]!
  if (failure !== undefined) {
    findings.push({
      code: 'node-down',
      severity: 'warning',
      subject: `node in ${shown(folder)}`,
      says: `the node of this host ${failure} (${localApi})`,
      action: 'start it, and check its log file',
    })
  }
  const closed = await findClosedPorts(
    loaded.config.peers.map(({ address: { host, port } }) => peersAddress(port, host)),
  )
  const unreached = [...closed].map(([address, why]): Finding => ({
    code: 'link-cut',
    severity: 'warning',
    subject: address,
    says: `from this host, the replica at ${address} ${why}`,
    action: 'check that it is running, and check the network and firewalls between the two',
  }))
  return [...findings, ...said, ...unreached]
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
