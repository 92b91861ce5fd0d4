/**
 * Layout of a cluster on this machine, as `cipherlog init` creates it:
 *
 *     cipherlog.toml        how to connect: endpoints, trust policy, keyring, client
 *     genesis.cbor          the signed genesis
 *     trust-policy.cbor     the trust that clients and auditors begin with
 *     me.keyring            operator, writer and reader keys, sealed with the passphrase
 *     me.memory             checkpoints that this client has seen, so that it refuses an older log
 *     generation            the newest generation that a restore has begun here
 *     zones.json            zones of new replicas by peer id, until the first `up` has put them on the log
 *     kubernetes.json       for a cluster from the Helm chart: context, namespace and name of the release
 *     stolen-keys.json      the ids of this keyring's stolen keys, until `clients replace` has finished
 *     on-demand             for a cluster that `open` has made: its users start the node
 *     nodes/<n>/            node.toml, node.keys.pem, data/, node.log, node.pid
 *     nodes/<replica id>/   files of a removed replica: evidence, never started again
 *     hosts/<n>/            for a cluster on several hosts: node.toml, node.keys, genesis.cbor, to be moved to host n
 *
 * The directory of a node or host holds no key of a person. Folders below `hosts` are never started here.
 */
import { existsSync, lstatSync } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { CipherlogError } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'

export const clusterFiles = {
  profile: 'cipherlog.toml',
  genesis: 'genesis.cbor',
  trustPolicy: 'trust-policy.cbor',
  keyring: 'me.keyring',
  memory: 'me.memory',
  zones: 'zones.json',
  release: 'kubernetes.json',
  theft: 'stolen-keys.json',
} as const

export interface NodeFiles {
  /** Counted from 1. */
  readonly number: number
  readonly directory: string
  readonly configFile: string
  /** `node.keys.pem`, because Vite's development server refuses to serve that ending; `node.keys` if an earlier release has made it. */
  readonly keysFile: string
  /** Output of all its processes, oldest first. */
  readonly logFile: string
  /** Exists while a process runs in the background. */
  readonly pidFile: string
  readonly dataDirectory: string
  readonly trailDirectory: string
}

export function nodeFiles(clusterDirectory: string, number: number): NodeFiles {
  const directory = join(clusterDirectory, 'nodes', String(number))
  const plainKeys = join(directory, 'node.keys')
  return {
    number,
    directory,
    configFile: join(directory, 'node.toml'),
    keysFile: lstatSync(plainKeys, { throwIfNoEntry: false }) === undefined ? `${plainKeys}.pem` : plainKeys,
    logFile: join(directory, 'node.log'),
    pidFile: join(directory, 'node.pid'),
    dataDirectory: join(directory, 'data'),
    trailDirectory: join(directory, 'data', 'trail'),
  }
}

/** The folder for the host of replica `number`, counted from 1. */
export const hostDirectory = (clusterDirectory: string, number: number): string =>
  join(clusterDirectory, 'hosts', String(number))

/** Whether an entry of a cluster directory is the folder in which a restore stages its nodes. */
export const isRestoreScratch = (name: string): boolean => /^restoring-\w{6}$/.test(name)

/** A restore puts its nodes in place last, and then removes its scratch folder. Beside whole nodes, that folder is only a leftover. */
export async function isRestoreUnfinished(clusterDirectory: string, nodes: readonly NodeFiles[]): Promise<boolean> {
  const areWhole = nodes.length > 0 && nodes.every(({ dataDirectory }) => existsSync(dataDirectory))
  return !areWhole && (await readdir(clusterDirectory)).some(isRestoreScratch)
}

/** The nodes of a cluster directory by number; none if all were moved to other hosts. */
export async function listNodes(clusterDirectory: string): Promise<NodeFiles[]> {
  const names = (await unlessMissing(readdir(join(clusterDirectory, 'nodes')))) ?? []
  return names
    .filter((name) => /^[1-9]\d?$/.test(name))
    .map(Number)
    .sort((a, b) => a - b)
    .map((number) => nodeFiles(clusterDirectory, number))
}

/** @throws CipherlogError `ERR_DIRECTORY` if there is no such node. */
export async function nodeNumbered(clusterDirectory: string, number: number): Promise<NodeFiles> {
  const node = (await listNodes(clusterDirectory)).find((candidate) => candidate.number === number)
  if (node !== undefined) return node
  throw new CipherlogError(
    'ERR_DIRECTORY',
    `There is no node ${number} in ${clusterDirectory}/nodes. Its subfolders are the node numbers.`,
  )
}
