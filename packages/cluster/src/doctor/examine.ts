/** Collects the findings about a cluster, its folder, and the nodes on this machine. */
import { readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { generatedPassphraseFile } from '@cipherlog/client/cluster-folder'
import type { Profile } from '@cipherlog/client/profile'
import type { Reporter } from '@cipherlog/common/reporter'
import { shown } from '@cipherlog/common/shown-path'
import { CipherlogError, errorCode } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import { judgeCircuits, judgeIndexes } from '@cipherlog/operator/access'
import { listNodes } from '../layout.ts'
import type { Finding } from './finding.ts'
import { findClosedPorts, probe, type Probe } from './probe.ts'
import { judge, peerPorts, unasked } from './judge.ts'
import { judgeKits } from './kit-findings.ts'
import { judgeAccess } from './access-findings.ts'
import { connectWithMemory, judgeGroupHistories, judgeHistory } from './history-findings.ts'

/** @param probes - receives the answers of the replicas. */
export async function examineCluster(output: Reporter, profile: Profile, probes: Probe[]): Promise<Finding[]> {
  output.progress('Asking the replicas …')
  probes.push(...(await Promise.all(profile.endpoints.map(probe))))
  probes.push(...(await Promise.all(unasked(probes).map(probe))))
  const closedPorts = await findClosedPorts(peerPorts(probes))
  const nodes = (await listNodes(profile.directory)).map(({ directory }) => examineFiles(directory))
  return [
    ...judge({ probes, closedPorts, endpoints: profile.endpoints }),
    ...(await examineLog(output, profile, probes)),
    ...(await examineFolder(profile)),
    ...(await Promise.all(nodes)).flat(),
  ]
}

/**
 * Checks that a client can verify the log from here, because all replicas may answer without a quorum of valid signatures.
 * The log must extend what the client of this directory has verified.
 * Then checks the recovery kits that the log lists, compares the keys with the grants, and looks for exposed indexes.
 */
async function examineLog(output: Reporter, profile: Profile, probes: readonly Probe[]): Promise<Finding[]> {
  if (probes.every(({ status }) => status === undefined)) return []
  output.progress('Verifying the log …')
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
export async function examineNode(output: Reporter, folder: string, probes: Probe[]): Promise<Finding[]> {
  const findings = await examineFiles(folder)
  const { configuredAddresses, loadConfig } = await import('@cipherlog/server')
  const { peersAddress } = await import('../node-files.ts')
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
