/**
 * Shows with which settings a node would start, where each comes from, and every error that would keep it from starting.
 * It changes nothing, and may run beside the node.
 */
import { once } from 'node:events'
import { access, constants } from 'node:fs/promises'
import type { IncomingMessage } from 'node:http'
import { get } from 'node:https'
import { createServer } from 'node:net'
import { dirname, isAbsolute, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { CipherlogError, refuseUnknownOptions, toHex, type OptionsOf } from '@cipherlog/core'
import { isThere } from '@cipherlog/core/files'
import type { NodeKeys } from '@cipherlog/format'
import { openGenesis } from '@cipherlog/registry'
import { checkOwner, readIdentity } from '@cipherlog/storage'
import { apiIdentities } from './api/api-identities.ts'
import { connectCluster } from './admin/cluster-client.ts'
import {
  ConfigError,
  configKeys,
  formatAddress,
  parseAddress,
  readConfig,
  readConfigFile,
  type Address,
  type ConfigSources,
  type NodeConfig,
} from './config/config.ts'
import { withSetting } from './exit-codes.ts'
import { checkMember, readGenesis } from './config/genesis-file.ts'
import { cosignerMemberOf, readNodeKeys } from './config/keys.ts'
import { listen } from './net/listen.ts'
import { configuredAddresses, missingAddresses } from './config/own-addresses.ts'
import { linesOfKeys, valueAt } from './config/toml-lines.ts'
import { openKeysUsedMarker } from './data/keys-used-marker.ts'

const answerMsMax = 5_000

export interface Setting {
  /** Such as `listen.api`. */
  readonly setting: string
  /** The value as it would be written in the file. */
  readonly value: unknown
  /** `node.toml:12`, the name of a variable, a flag, or `default`. */
  readonly from: string
}

export interface ConfigCheck {
  /** Leaves out the settings that have neither a value nor a default. */
  readonly settings: readonly Setting[]
  /** The errors that would stop a start. A real start reports only the first. */
  readonly problems: readonly CipherlogError[]
  readonly warnings: readonly string[]
  /** Whether a node with these keys is running here. If so, its ports are not tested. */
  readonly isRunning: boolean
}

export async function checkConfig(sources: ConfigSources): Promise<ConfigCheck> {
  refuseUnknownOptions('checkConfig', sources, { file: true, env: true, flags: true } satisfies OptionsOf<
    typeof sources
  >)
  const { file } = sources
  try {
    const { config, problems, warnings, values, origin } = await readConfig(sources)
    const paths = configKeys.map(({ path }) => path)
    const lines = file === undefined ? undefined : linesOfKeys(await readConfigFile(file), paths)
    const settings = paths.flatMap((path) => {
      const value = valueAt(values, path)
      if (value === undefined) return []
      const line = lines?.get(path)
      const from = origin.get(path) ?? (line === undefined ? 'default' : `${file}:${line}`)
      return [{ setting: path, value: asInFile(value), from }]
    })
    if (config === undefined) return { settings, problems, warnings, isRunning: false }
    return { settings, warnings: [...warnings, ...missingAddresses(config)], ...(await tryStart(config)) }
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error
    return { settings: [], problems: [error], warnings: [], isRunning: false }
  }
}

/** Converts parsed addresses back to text. */
function asInFile(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(asInFile)
  if (typeof value !== 'object' || value === null) return value
  if ('host' in value && 'port' in value) return formatAddress(value as Address)
  return Object.fromEntries(Object.entries(value).map(([name, inner]) => [name, asInFile(inner)]))
}

/** Goes through the steps of a start that can fail for a wrong setting or file, in their order. */
async function tryStart(config: NodeConfig): Promise<Pick<ConfigCheck, 'problems' | 'isRunning'>> {
  const problems: CipherlogError[] = []
  const attempt = async <T>(step: () => T | Promise<T>): Promise<T | undefined> => {
    try {
      return await step()
    } catch (thrown) {
      const error = withSetting(thrown)
      if (!(error instanceof CipherlogError)) throw error
      problems.push(error)
      return undefined
    }
  }
  const { file } = config.log
  if (file !== undefined) await attempt(() => requireLogFile(file))
  const keys = await attempt(() => readNodeKeys(config.keysFile, config.token))
  const opened = await attempt(async () => openGenesis(await readGenesis(config.genesisFile)))
  if (keys !== undefined) await attempt(() => openKeysUsedMarker(config, keys.peerId))
  if (keys !== undefined && opened !== undefined) {
    await attempt(() => checkMember(keys, opened.genesis.cosigners.members, config))
  }
  const { dataDir } = config
  const isRunning = keys !== undefined && (await runs(config, keys))
  if (await isThere(join(dataDir, 'identity.json'))) {
    await attempt(async () => {
      const found = await readIdentity(dataDir)
      if (keys !== undefined && opened !== undefined)
        checkOwner(dataDir, found, { cluster: opened.cluster, peerId: keys.peerId })
    })
  } else await attempt(() => requireWritable(dataDir))
  if (!isRunning) for (const name of ['peers', 'api'] as const) await attempt(() => tryPort(config.listen[name]))
  if (config.tls !== undefined && keys !== undefined) await attempt(() => apiIdentities(config, keys))
  const { place } = config.archive ?? {}
  if (place !== undefined && isAbsolute(place) && !(await isThere(place))) {
    problems.push(new ConfigError(place, 'archive.location', 'there is no such folder; make it, or mount its disk'))
  }
  return { problems, isRunning }
}

/**
 * Whether a node with these keys listens here. One port is enough, because the setting of the other may be new. The
 * lock of the data directory is not tested, since that could leave files that belong to another user.
 */
async function runs(config: NodeConfig, keys: NodeKeys): Promise<boolean> {
  const { localApi, localPeers } = configuredAddresses(config)
  return (await answersReplicas(localPeers, keys)) || (await idAt(localApi)) === toHex(keys.peerId)
}

/** The peer id that the node at `api` names; undefined if there is none. */
async function idAt(api: string): Promise<string | undefined> {
  try {
    const asked = get(`${api}/findings`, { rejectUnauthorized: false, signal: AbortSignal.timeout(answerMsMax) })
    const [response] = (await once(asked, 'response')) as [IncomingMessage]
    return /^\{"peerId":"([0-9a-f]{32})"/.exec(await text(response))?.[1]
  } catch {
    // Nothing listens there, or another program.
    return undefined
  }
}

async function answersReplicas(localPeers: string, keys: NodeKeys): Promise<boolean> {
  const address = parseAddress(localPeers)!
  try {
    const client = await connectCluster({ address, keys, accept: [cosignerMemberOf(keys).tlsKey] })
    client.close()
    return true
  } catch (error) {
    if (error instanceof CipherlogError) return false
    throw error
  }
}

/** A start makes the folder if it is missing. */
async function requireWritable(dataDir: string): Promise<void> {
  let folder = dataDir
  while (!(await isThere(folder)) && folder !== dirname(folder)) folder = dirname(folder)
  try {
    await access(folder, constants.W_OK | constants.X_OK)
  } catch (cause) {
    throw new ConfigError(folder, 'data_dir', 'this user may not write here; change the owner or the mode', cause)
  }
}

/** A start makes the file if it is missing, but not its folder. */
async function requireLogFile(file: string): Promise<void> {
  try {
    if (await isThere(file)) await access(file, constants.W_OK)
    else await access(dirname(file), constants.W_OK | constants.X_OK)
  } catch (cause) {
    throw new ConfigError(file, 'log.file', `cannot be written (${(cause as NodeJS.ErrnoException).code})`, cause)
  }
}

async function tryPort(address: Address): Promise<void> {
  const server = createServer()
  await listen(server, address)
  await new Promise((resolve) => server.close(resolve))
}
