/** Creates the files of one node: for a new cluster, for a node that joins one, and for one that lost its disk. */
import { lstat, mkdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { isIP } from 'node:net'
import { basename, dirname, join } from 'node:path'
import { formatProfile, type Profile } from '@cipherlog/client/profile'
import { renameDurably, replaceContent } from '@cipherlog/common/files'
import { makeSecretFolder } from '@cipherlog/common/git-ignore'
import { CipherlogError, decodeFileText, readU32, toHex } from '@cipherlog/core'
import { exists, followLinks, syncDirectory, unlessMissing } from '@cipherlog/core/files'
import type { NodeKeys } from '@cipherlog/format'
import { freePorts, portProblem, readNodeKeys, writeNodeKeys } from '@cipherlog/server/setup'
import { syncFolder } from '@cipherlog/storage/copy-files'
import { parse, stringify, type TomlTable } from 'smol-toml'
import { clusterFiles, nodeFiles, type NodeFiles } from './layout.ts'
import { witnessesIn, type WitnessSettings } from './witnesses.ts'

/** Addresses of a replica: `host:port` for the others, and the base URL of its API. */
export interface NodeAddress {
  readonly peerId: string
  readonly peers: string
  readonly api: string
}

export interface NodePlan {
  readonly keys: NodeKeys
  /** A name or an IP address that others can reach; default: `127.0.0.1`. */
  readonly host?: string
  /** `host` is a router or a proxy before the node, which therefore listens on all its addresses. */
  readonly isForwarded?: boolean
  /** Ports. */
  readonly api: number
  readonly peers: number
  /** The other replicas. Those that the genesis does not list need their TLS key, hex. */
  readonly others: readonly (NodeAddress & { readonly tlsKey?: string })[]
  /** The replica is not in the first configuration of the cluster. It waits until a leader contacts it. */
  readonly join: boolean
  /** Further settings of the operator. */
  readonly settings?: TomlTable | undefined
}

const loopback = '127.0.0.1'

export const apiUrl = (port: number, host = loopback): string => `https://${peersAddress(port, host)}`
export const peersAddress = (port: number, host = loopback): string =>
  `${host.includes(':') ? `[${host}]` : host}:${port}`

/** Writes keys and configuration; the directory may exist. @throws CipherlogError `ERR_KEYS_FILE` if there are keys. */
export async function writeNodeFiles(directory: string, number: number, plan: NodePlan): Promise<NodeFiles> {
  const files = nodeFiles(directory, number)
  await mkdir(files.directory, { recursive: true })
  await writeNodeKeys(files.keysFile, plan.keys)
  await writeFile(files.configFile, formatConfig(plan, await witnessesIn(directory), basename(files.keysFile)))
  await syncNodeFolder(files.directory)
  return files
}

/** Without `keys`, the host has made its own. */
type HostPlan = Omit<NodePlan, 'keys'> & { readonly keys?: NodeKeys | undefined }

/**
 * Writes the folder for one node on another host. No command starts the node here.
 * @param genesis - signed.
 * @returns the folder.
 */
export async function writeHostFolder(directory: string, plan: HostPlan, genesis: Uint8Array): Promise<string> {
  await makeSecretFolder(directory)
  if (plan.keys !== undefined) await writeNodeKeys(join(directory, 'node.keys'), plan.keys)
  await writeFile(join(directory, clusterFiles.genesis), genesis)
  const witnesses = await witnessesIn(join(directory, '../..'))
  await writeFile(join(directory, 'node.toml'), formatConfig(plan, witnesses, 'node.keys', clusterFiles.genesis))
  await syncNodeFolder(directory)
  return directory
}

/** The folder above it may be new too. */
async function syncNodeFolder(folder: string): Promise<void> {
  await syncFolder(folder)
  await syncDirectory(dirname(dirname(folder)))
}

function formatConfig(
  plan: HostPlan,
  witnesses: Partial<WitnessSettings>,
  keysFile: string,
  genesisFile = `../../${clusterFiles.genesis}`,
): string {
  const { host = loopback, isForwarded = false, api, peers } = plan
  // On its own host, a host's name often means the loopback interface only. Behind NAT it means another host.
  const isElsewhere = isForwarded || isIP(host) === 0
  const listen = isElsewhere ? '::' : host
  return stringify({
    data_dir: 'data',
    keys_file: keysFile,
    genesis_file: genesisFile,
    ...(plan.join ? { join: true } : {}),
    listen: { api: peersAddress(api, listen), peers: peersAddress(peers, listen) },
    ...(isElsewhere ? { advertise: { api: apiUrl(api, host), peers: peersAddress(peers, host) } } : {}),
    peers: peersOf(plan),
    ...plan.settings,
    ...witnesses,
  })
}

const peersOf = ({ others }: Pick<NodePlan, 'others'>) =>
  others.map(({ peerId, peers, api, tlsKey }) => ({
    id: peerId,
    address: peers,
    api,
    ...(tlsKey === undefined ? {} : { tls_key: tlsKey }),
  }))

/** A file of keys keeps its ending. */
const withSuffix = (path: string, suffix: string | number): string => path.replace(/(\.pem)?$/, `.${suffix}$1`)
const nextOf = async (path: string): Promise<string> => withSuffix(await followLinks(path), 'next')

/**
 * Writes keys and configuration of the next incarnation beside the present ones, which stay unchanged. Settings of the
 * operator are kept. Only the list of the other replicas is new.
 */
export async function writeNextFiles(
  { keysFile, configFile }: NodeFiles,
  plan: Pick<NodePlan, 'keys' | 'others'>,
): Promise<void> {
  // An interrupted attempt left this file.
  await rm(await nextOf(keysFile), { force: true })
  await writeNodeKeys(await nextOf(keysFile), plan.keys)
  const settings = parse(decodeFileText(await readFile(configFile)).text)
  await replaceContent(await nextOf(configFile), stringify({ ...settings, join: true, peers: peersOf(plan) }))
}

/**
 * Sets data, log and keys of a node aside under the number of their incarnation. They are evidence and never used
 * again. The new files take their place, the keys last and in one step. So after any interruption the node can be
 * replaced again.
 */
export async function takeNextFiles({ keysFile, configFile, dataDirectory, logFile }: NodeFiles): Promise<void> {
  const incarnation = readU32((await readNodeKeys(keysFile)).peerId, 12)
  for (const path of [dataDirectory, logFile]) {
    const aside = `${path}.${incarnation}`
    if (!(await exists(path))) continue
    if (await exists(aside)) throw new CipherlogError('ERR_DIRECTORY', `${aside} exists; move it away first.`)
    await renameDurably(path, aside)
  }
  await replaceContent(withSuffix(keysFile, incarnation), await readFile(keysFile), 0o600)
  for (const file of [configFile, keysFile]) await renameDurably(await nextOf(file), await followLinks(file))
}

/**
 * Gives the keys of a stopped node the ending that Vite does not serve, unless its operator has put them elsewhere. After an
 * interruption the node still starts, and the next call finishes the work.
 */
export async function renamePlainKeys({ directory, configFile }: NodeFiles): Promise<void> {
  const plain = join(directory, 'node.keys')
  if ((await unlessMissing(lstat(plain)))?.isFile() !== true) return
  const { text } = decodeFileText(await readFile(configFile))
  // The line is replaced as text, so that the operator's comments stay.
  const changed = text.replace(/^(keys_file\s*=\s*["']node\.keys)(?=["'])/m, '$1.pem')
  if (parse(changed)['keys_file'] !== 'node.keys.pem') return
  if (changed !== text) {
    await replaceContent(`${plain}.pem`, await readFile(plain), 0o600)
    await replaceContent(configFile, changed, (await stat(configFile)).mode & 0o777)
  }
  if (await exists(`${plain}.pem`)) await rm(plain)
}

/** Adds the settings that a node's configuration lacks. */
export async function setUnlessSet(configFile: string, added: TomlTable): Promise<void> {
  const settings = parse(decodeFileText(await readFile(configFile)).text)
  const isTable = (value: unknown): value is TomlTable => typeof value === 'object'
  for (const [key, value] of Object.entries(added)) {
    const own = settings[key]
    settings[key] = isTable(value) && isTable(own) ? { ...value, ...own } : (own ?? value)
  }
  await replaceContent(configFile, stringify(settings))
}

/** Adds an absolute path to the folders in `storage.seed` of a stopped node. @throws CipherlogError `ERR_FILE` */
export async function addSeed(configFile: string, folder: string): Promise<void> {
  const settings = parse(decodeFileText(await readFile(configFile)).text)
  const storage = (settings['storage'] ?? {}) as TomlTable
  const before = storage['seed'] as string | undefined
  if (`:${before}:`.includes(`:${folder}:`)) return
  const { mode, uid } = await stat(configFile)
  // A new file would belong to this user, and the node might not be allowed to read it.
  if (uid !== (process.getuid?.() ?? uid))
    throw new CipherlogError('ERR_FILE', `${configFile} belongs to another user.`)
  const seed = before === undefined ? folder : `${before}:${folder}`
  await replaceContent(configFile, stringify({ ...settings, storage: { ...storage, seed } }), mode & 0o777)
}

/** Replaces each taken loopback port of a stopped node by a free one. @returns whether a port was replaced. */
export async function replaceTakenPorts({ configFile }: NodeFiles): Promise<boolean> {
  const settings = parse(decodeFileText(await readFile(configFile)).text)
  const listen = (settings['listen'] ?? {}) as Record<string, string>
  let isChanged = false
  for (const name of ['api', 'peers']) {
    const port = Number(listen[name]?.slice(loopback.length + 1))
    if (listen[name] !== peersAddress(port) || (await portProblem(port)) === undefined) continue
    listen[name] = peersAddress((await freePorts(1))[0]!)
    isChanged = true
  }
  if (isChanged) await replaceContent(configFile, stringify(settings))
  return isChanged
}

/** Replaces the endpoints in a profile. An interruption leaves the old profile or the new one. */
export async function writeEndpoints(profile: Profile, endpoints: readonly string[]): Promise<void> {
  await replaceContent(join(profile.directory, clusterFiles.profile), formatProfile({ ...profile, endpoints }))
}

/** Peer id of the node, in hex. */
export async function peerIdOf(files: NodeFiles): Promise<string> {
  return toHex((await readNodeKeys(files.keysFile)).peerId)
}
