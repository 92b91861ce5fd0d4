/**
 * The second phase of a restore signs the group start, creates nodes with keys that have signed nothing, and repeats the lost
 * revocations before those nodes get their addresses. All of it is durable when it returns.
 *
 * Files of the old nodes are moved away and never used again, because their keys may have signed data that the backup lacks.
 */
import { copyFile, readdir, readFile, realpath } from 'node:fs/promises'
import { join, sep } from 'node:path'
import type { RebuiltGroup } from '@cipherlog/audit'
import { applicationMemory } from '@cipherlog/client/cluster-folder'
import type { Profile } from '@cipherlog/client/profile'
import { endpointsOn, type Endpoint } from '@cipherlog/cluster/create-cluster'
import { clusterFiles, hostDirectory, listNodes, nodeFiles, type NodeFiles } from '@cipherlog/cluster/layout'
import { isOnDemand } from '@cipherlog/cluster/local/on-demand'
import { giveModules, writeFiles } from '@cipherlog/cluster/named-files'
import { apiUrl, peersAddress, writeEndpoints, writeHostFolder, writeNodeFiles } from '@cipherlog/cluster/node-files'
import { renameDurably } from '@cipherlog/common/files'
import { majorityOf, toHex } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import { roles, type NodeKeys } from '@cipherlog/format'
import { Ledger, takeRootRegistry, type State, type StateMachine } from '@cipherlog/machine'
import { buildGroupStart, possessionOf, signGroupStart } from '@cipherlog/registry'
import {
  cosignerMemberOf,
  freePorts,
  generateNodeKeys,
  portProblem,
  writeRestoredData,
  type RestoredGroup,
} from '@cipherlog/server'
import type { TomlTable } from 'smol-toml'
import { recordGeneration } from './generation.ts'
import { ledgerOptions } from '../ledger-options.ts'
import { carrySettings, type CarriedSettings } from './node-settings.ts'
import type { PreparedRestore } from './prepare-restore.ts'
import { recordRepeated } from './repeated-erasures.ts'
import type { RestoreOptions } from './restore-cluster.ts'
import { repeatEvents } from './revocations/repeat.ts'
import { recordBases } from './unchecked-bases.ts'

export type Committed = Awaited<ReturnType<typeof commitRestore>>

export async function commitRestore(
  profile: Profile,
  options: RestoreOptions,
  prepared: PreparedRestore,
  scratch: string,
) {
  const { old, lost, keyring, generation } = prepared
  const { registry } = old
  const keys = Array.from({ length: options.nodes }, () => generateNodeKeys())
  const staged = await stageNodes(profile, options, keys, prepared, scratch)
  await recordRepeated(
    profile.directory,
    generation,
    lost.repeats.map(({ erasure }) => erasure),
  )
  const outcome = await repeatEvents(prepared.keyEvents, staged, {
    registry,
    rules: prepared.rules,
    keyring,
    skipsRevocations: options.skipRevocations === true,
    onStart: () => options.onStep?.('Repeating the revocations and settings …'),
  })
  await recordBases(profile.directory, { restored: old.generation, generation }, prepared.rescued?.plan)
  await recordGeneration(profile.directory, generation)
  return { ...(await replaceNodes(profile, options, prepared, { keys, staged })), ...outcome }
}

/** Signs the group start, and begins the new logs in the states of the old ones. */
async function beginGeneration(prepared: PreparedRestore, keys: readonly NodeKeys[]) {
  const { old, state, groups, machines, generation, signers, policyChain, rootHash } = prepared
  const { registry, group, origin, treeSize } = old
  const { cluster, operatorSetVersion } = registry
  const start = buildGroupStart({
    log: { cluster, group, generation: old.generation, origin, operatorSetVersion },
    generation,
    end: { treeSize, rootHash },
    registryHead: registry.head,
    cosigners: { members: keys.map(cosignerMemberOf), quorum: majorityOf(keys.length) },
    possessions: keys.map(({ answer }, i) => [i, possessionOf(answer, roles.answer, cluster)]),
    startedAt: Math.max(Date.now(), old.logTime, ...groups.map(({ logTime }) => logTime)),
    groups,
    erasures: prepared.carriers.listed,
    rescue: prepared.rescued?.plan.rescue,
  })
  const signed = signGroupStart(start, signers)
  const { ledger, leaf, closed } = await Ledger.startGeneration(state, signed, policyChain, ledgerOptions(machines))
  const begun = await beginGroups(ledger, state, groups, machines)
  // The root log held these data before it handed them over to groups.
  for await (const key of ledger.outOfRangeKeys()) state.delete(key)
  return { started: { state, leaf, closed }, groups: begun }
}

/** Writes the new nodes into a scratch folder, with ports at which no client looks for the cluster. */
async function stageNodes(
  profile: Profile,
  { sources, otherHistories = [] }: RestoreOptions,
  keys: readonly NodeKeys[],
  prepared: PreparedRestore,
  scratch: string,
): Promise<NodeFiles[]> {
  const { old, backup, seed, ceremonies, modules } = prepared
  const known = profile.endpoints.map((endpoint) => Number(new URL(endpoint).port))
  const free = (await freePorts(2 * keys.length + known.length)).filter((port) => !known.includes(port))
  const ports = keys.map((_, i) => ({ api: free[2 * i]!, peers: free[2 * i + 1]! }))
  await copyFile(join(profile.directory, clusterFiles.genesis), join(scratch, clusterFiles.genesis))
  await writeNodes(
    scratch,
    keys,
    ports,
    false,
    keys.map(() =>
      withSeed(
        {},
        seed,
        [...sources, ...otherHistories].map(({ folder }) => folder),
      ),
    ),
  )
  const staged = await listNodes(scratch)
  const olderTrails = [...backup.olderTrails, { generation: old.generation, path: backup.trail }]
  const data = {
    ...(await beginGeneration(prepared, keys)),
    olderTrails,
    groupTrails: backup.groupTrails,
    holes: prepared.holes,
  }
  for (const [i, { directory, dataDirectory }] of staged.entries()) {
    await writeRestoredData({ ...data, dataDir: dataDirectory, cluster: old.registry.cluster, peerId: keys[i]!.peerId })
    await writeFiles(dataDirectory, ceremonies)
    await giveModules(directory, modules)
  }
  return staged
}

/** The leaves before a base were not read, so any of the sources may have the only intact copy of one. */
function withSeed(settings: TomlTable, first: string | undefined, sources: readonly string[]): TomlTable {
  if (first === undefined) return settings
  const seed = [...new Set([first, ...sources])].join(':')
  return { ...settings, storage: { ...(settings['storage'] as TomlTable | undefined), seed } }
}

/** Sets the old nodes aside, and moves the staged ones into their place. */
async function replaceNodes(
  profile: Profile,
  { hosts, basePort, sources, otherHistories = [] }: RestoreOptions,
  { ended, modules, seed }: PreparedRestore,
  { keys, staged }: { readonly keys: readonly NodeKeys[]; readonly staged: readonly NodeFiles[] },
) {
  const { directory } = profile
  const setAside = await moveAside(join(directory, 'nodes'), ended)
  // Folders of an earlier generation that were not moved to their hosts yet.
  if (hosts !== undefined) await moveAside(join(directory, 'hosts'), ended)
  const ports =
    hosts === undefined
      ? await choosePorts(profile.endpoints, keys.length)
      : endpointsOn(hosts, basePort ?? portOf(profile))
  const folders = staged.map(({ number }) =>
    hosts === undefined ? nodeFiles(directory, number).directory : hostDirectory(directory, number),
  )
  const carried = await carrySettings(directory, folders, hosts === undefined)
  const old = join(await realpath(directory), 'nodes')
  const moved = [...sources, ...otherHistories].map(({ folder }) =>
    folder.startsWith(old + sep) ? `${old}.${ended}${folder.slice(old.length)}` : folder,
  )
  const settings = carried.settings.map((each) => withSeed(each, seed, moved))
  const endpoints = await writeNodes(directory, keys, ports, hosts !== undefined, settings)
  for (const [i, node] of staged.entries()) {
    const folder = folders[i]!
    for (const name of await readdir(node.directory)) {
      if (name === 'data' || name.endsWith('.used')) await renameDurably(join(node.directory, name), join(folder, name))
    }
    await giveModules(folder, modules)
  }
  await writeEndpoints(profile, endpoints)
  // The restore accepts the loss of everything after the backup, so this client must not stop because it saw more.
  const memorySetAside = await moveMemoryAside(profile.memoryFile, ended)
  // The programs of a local node belong to the person who restores it.
  if (isOnDemand(profile)) await moveMemoryAside(join(profile.directory, applicationMemory), ended)
  return { endpoints, setAside, memorySetAside, nodeWarnings: carried.warnings }
}

/**
 * Renames a file or folder of a generation that has ended. @returns its new name; undefined if there is nothing at
 * `path`
 */
async function moveAside(path: string, generation: number): Promise<string | undefined> {
  const aside = `${path}.${generation}`
  return unlessMissing(renameDurably(path, aside).then(() => aside))
}

/** As {@link moveAside}, for a trusted state. Its positions follow it, because the next save would delete them. */
export async function moveMemoryAside(path: string, generation: number): Promise<string | undefined> {
  const aside = await moveAside(path, generation)
  if (aside !== undefined) await unlessMissing(renameDurably(`${path}.positions`, `${aside}.positions`))
  return aside
}

/** The APIs get their old ports, so that every client finds the cluster again. If one is taken, another is chosen. */
async function choosePorts(endpoints: readonly string[], count: number): Promise<{ api: number; peers: number }[]> {
  const before: number[] = []
  for (const endpoint of endpoints.slice(0, count)) {
    const port = Number(new URL(endpoint).port)
    if (endpoint === apiUrl(port) && (await portProblem(port)) === undefined) before.push(port)
  }
  const others = (await freePorts(2 * count)).filter((port) => !before.includes(port))
  const ports = [...before, ...others]
  return Array.from({ length: count }, (_, i) => ({ api: ports[i]!, peers: ports[count + i]! }))
}

/** The port at which clients look for the cluster. */
const portOf = ({ endpoints }: Profile): number | undefined => Number(new URL(endpoints[0]!).port) || undefined

async function writeNodes(
  directory: string,
  keys: readonly NodeKeys[],
  ports: readonly Endpoint[],
  elsewhere: boolean,
  settings: CarriedSettings['settings'],
): Promise<string[]> {
  const plans = keys.map((own, i) => ({ keys: own, ...ports[i]! }))
  const genesis = await readFile(join(directory, clusterFiles.genesis))
  for (const [i, plan] of plans.entries()) {
    const others = plans
      .filter((other) => other !== plan)
      .map((other) => ({
        peerId: toHex(other.keys.peerId),
        peers: peersAddress(other.peers, other.host),
        api: apiUrl(other.api, other.host),
      }))
    const node = { ...plan, others, join: false, settings: settings[i] }
    if (elsewhere) await writeHostFolder(hostDirectory(directory, i + 1), node, genesis)
    else await writeNodeFiles(directory, i + 1, node)
  }
  return plans.map(({ api, host }) => apiUrl(api, host))
}

/**
 * Begins the groups that follow those of the backup.
 * @param root - the restored root log, which names them.
 * @param rootState - its state.
 */
async function beginGroups(
  root: Ledger,
  rootState: State,
  groups: readonly RebuiltGroup[],
  machines: readonly StateMachine[] = [],
): Promise<RestoredGroup[]> {
  const begun: RestoredGroup[] = []
  for (const [i, { state }] of groups.entries()) {
    const successor = await takeRootRegistry(state, rootState, root.successors[i]!)
    begun.push({ state, started: await Ledger.startSuccessor(state, successor, ledgerOptions(machines)) })
  }
  return begun
}
