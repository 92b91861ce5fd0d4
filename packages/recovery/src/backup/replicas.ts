/** Connections to a running cluster for a backup, with the key of a node's own folder. No passphrase is needed. */
import { Cipherlog, inMemory } from '@cipherlog/client'
import { ClusterAdmin } from '@cipherlog/cluster/members/admin'
import { listedMembers } from '@cipherlog/cluster/members/local-members'
import { peersAddress } from '@cipherlog/cluster/node-files'
import { readBytes } from '@cipherlog/common/files'
import { errorCode, fromHex } from '@cipherlog/core'
import type { NodeKeys } from '@cipherlog/format'
import { openGenesis, clusterOfSigned, policyOfCluster } from '@cipherlog/registry'
import {
  configuredAddresses,
  connectCluster,
  cosignerMemberOf,
  loadConfig,
  parseAddress,
  readNodeKeys,
  type ClusterClient,
  type ClusterClientOptions,
} from '@cipherlog/server'

/** The keys of a node's folder. */
export async function keysOf(configFile: string): Promise<NodeKeys> {
  const { config } = await loadConfig({ file: configFile, env: {}, flags: {} })
  return readNodeKeys(config.keysFile, config.token)
}

/** The replica of a node's folder; undefined if it does not run. */
export async function replicaOf(configFile: string): Promise<ClusterClient | undefined> {
  const { config } = await loadConfig({ file: configFile, env: {}, flags: {} })
  const keys = await keysOf(configFile)
  const address = parseAddress(configuredAddresses(config).localPeers)!
  return connected({ address, keys, accept: [cosignerMemberOf(keys).tlsKey] })
}

/** The other replicas that its configuration names, if they answer. */
export async function othersOf(configFile: string): Promise<ClusterClient[]> {
  const { config } = await loadConfig({ file: configFile, env: {}, flags: {} })
  const keys = await keysOf(configFile)
  const { genesis } = openGenesis(await readBytes(config.genesisFile))
  const accept = [
    ...genesis.cosigners.members.map(({ tlsKey }) => tlsKey),
    ...config.peers.flatMap(({ tlsKey }) => (tlsKey === undefined ? [] : [fromHex(tlsKey)])),
  ]
  const found = await Promise.all(config.peers.map(({ address }) => connected({ address, keys, accept })))
  return found.filter((client) => client !== undefined)
}

/** The public data of the node's cluster. Nothing is remembered. @throws as `Cipherlog.connect` */
export async function logOf(configFile: string, registryMaxAgeMs?: number): Promise<Cipherlog> {
  const { config } = await loadConfig({ file: configFile, env: {}, flags: {} })
  const { cluster } = openGenesis(await readBytes(config.genesisFile))
  return Cipherlog.connect({
    endpoints: [configuredAddresses(config).localApi, ...config.peers.map(({ api }) => api)],
    trustPolicy: policyOfCluster(cluster),
    memory: inMemory(),
    registryMaxAgeMs,
  })
}

/** All nodes that the log lists, if they answer. The leader is last. */
export async function listedIn(log: Cipherlog, configFile: string): Promise<ClusterClient[]> {
  const { config } = await loadConfig({ file: configFile, env: {}, flags: {} })
  const admin = new ClusterAdmin({
    keys: [await keysOf(configFile)],
    addresses: [
      configuredAddresses(config).localPeers,
      ...config.peers.map(({ address: { host, port } }) => peersAddress(port, host)),
    ],
    accept: () => listedMembers(log.view.current.registry).map(({ tlsKey }) => tlsKey),
  })
  return admin.replicas()
}

async function connected(options: ClusterClientOptions): Promise<ClusterClient | undefined> {
  try {
    return await connectCluster(options)
  } catch (error) {
    if (errorCode(error) === 'ERR_UNAVAILABLE' || errorCode(error) === 'ERR_PEER_KEY') return undefined
    throw error
  }
}

/** Paths and identity of a node, from its configuration. */
export async function dataOf(configFile: string) {
  const { config } = await loadConfig({ file: configFile, env: {}, flags: {} })
  const { peerId } = await readNodeKeys(config.keysFile, config.token)
  const { dataDir, machinesDir } = config
  return { dataDir, machinesDir, cluster: clusterOfSigned(await readBytes(config.genesisFile)), peerId }
}

export async function connectAsNode(configFile: string): Promise<ClusterClient[]> {
  try {
    const log = await logOf(configFile)
    return await listedIn(log, configFile).finally(() => log.close())
  } catch (error) {
    if (errorCode(error) === undefined) throw error
    // Without a quorum of the root log, the nodes in the settings may still have writes that the backup lacks.
    const known = [(await replicaOf(configFile)) ?? [], await othersOf(configFile)].flat()
    if (known.length === 0) throw error
    return known
  }
}
