/**
 * The configuration of a node: a TOML file, overridden by `CIPHERLOG_*` variables, overridden by flags. It is checked
 * as a whole, and an error says where the wrong key was set. `packages/server/cipherlog-node.example.toml` explains
 * every key.
 *
 * The configuration holds only settings that may differ between hosts. Settings that decide verdicts (limits, quotas,
 * rules) are in the log.
 */
import { readFile } from 'node:fs/promises'
import { dirname, isAbsolute, resolve } from 'node:path'
import { decodeFileText, nearest, refuseUnknownOptions, tomlProblem, type OptionsOf } from '@cipherlog/core'
import type { Command } from 'commander'
import { parse, TomlError } from 'smol-toml'
import { z } from 'zod'
import { ConfigError } from '../config-error.ts'
import { logFileBytesMax } from '../telemetry/log-file.ts'
import { logLevels, type LoggerOptions } from '../telemetry/logging.ts'
import { othersVariables } from './variables.ts'
import { enoughWitnesses, witnessList } from './witness-settings.ts'

export { ConfigError } from '../config-error.ts'
import { memoryBudgetBytesDefault, memoryBudgetBytesMin } from './memory-budget.ts'
import { splitPaths } from './path-list.ts'

/** The default of `tuning.signature_table_bytes_max`. */
export const signatureTableBytesMax = 67_108_864

/** A TCP address. */
export interface Address {
  readonly host: string
  /** 0: any free port. */
  readonly port: number
}

/** `host:port`, IPv6 in brackets; undefined if `text` is not that. */
export function parseAddress(text: string): Address | undefined {
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([a-zA-Z0-9._-]+)):(\d{1,5})$/.exec(text)
  const port = Number(match?.[3])
  return match === null || port > 65_535 ? undefined : { host: (match[1] ?? match[2])!, port }
}

/** The host in a URL, without the brackets of IPv6. */
export const hostOf = (url: string): string => new URL(url).hostname.replace(/^\[|\]$/g, '')

export function formatAddress({ host, port }: Address): string {
  return `${host.includes(':') ? `[${host}]` : host}:${port}`
}

/**
 * Whether a host stands for all addresses of a machine (`0.0.0.0`, `::`). A server can listen on it, and no client can
 * connect to it.
 */
export function isWildcard(host: string): boolean {
  const url = `http://${formatAddress({ host, port: 1 })}`
  // The parser knows all spellings, such as 0 and ::ffff:0.0.0.0.
  return URL.canParse(url) && ['0.0.0.0', '[::]', '[::ffff:0:0]'].includes(new URL(url).hostname)
}

const address = z.string().transform((value, context) => {
  const parsed = parseAddress(value)
  if (parsed !== undefined) return parsed
  context.addIssue({ code: 'custom', message: `${JSON.stringify(value)} is not host:port, such as 127.0.0.1:7443` })
  return z.NEVER
})
/** Others connect to this address, so it needs one host and one port. */
const reachable = address.refine(({ host, port }) => !isWildcard(host) && port !== 0, {
  message: 'must be an address that the others can connect to, such as node1.example.org:7444',
})
const path = z.string().min(1)
const count = (min: number, max: number) => z.int().min(min).max(max)
const apiUrl = z.string().regex(/^https:\/\/[^\s/]+$/, 'the base URL of an API looks like https://host:port')
const bucketUrl = z
  .string()
  .regex(
    /^https?:\/\/[^\s/@]+\/[^\s?#]+$/,
    'must be the URL of a bucket without credentials, such as https://s3.example.org/bucket',
  )
/** Browsers send exactly this form, so any other would never match. */
const webOrigin = z.string().refine((text) => text === '*' || URL.parse(text)?.origin === text, {
  message: 'must be * or an origin such as https://app.example.org, in lowercase and without a path or a default port',
})
const archiveLocation = z.string().refine((text) => isAbsolute(text) || /^https?:\/\/[^/]+\/./.test(text), {
  message: 'must be the absolute path of a folder, or the URL of a bucket, such as https://s3.example.org/bucket',
})

const peer = z
  .strictObject({
    id: z.string().regex(/^[0-9a-f]{32}$/, 'a peer id has 32 lowercase hex digits'),
    address,
    api: apiUrl,
    tls_key: z
      .string()
      .regex(/^[0-9a-f]{64}$/, 'a TLS key has 64 lowercase hex digits')
      .optional(),
  })
  .readonly()

export const settingsSchema = z.strictObject({
  data_dir: path,
  keys_file: path,
  token: z.string().min(1).optional(),
  genesis_file: path,
  machines_dir: path.optional(),
  join: z.boolean().default(false),
  listen: z.strictObject({ api: address, peers: address }).readonly(),
  advertise: z
    .strictObject({
      api: apiUrl
        .refine((url) => URL.canParse(url) && !isWildcard(hostOf(url)), {
          message: 'must be a URL that clients can connect to, such as https://node1.example.org:7443',
        })
        .optional(),
      peers: reachable.optional(),
    })
    .readonly()
    .prefault({}),
  tls: z.strictObject({ cert_file: path, key_file: path }).readonly().optional(),
  allowed_origins: z.array(webOrigin).max(256).optional(),
  peers: z
    .array(peer)
    .max(64)
    .refine((peers) => new Set(peers.map(({ id }) => id)).size === peers.length, 'a peer id is listed twice')
    .default([]),
  witnesses: witnessList,
  witnesses_required: count(1, 4).optional(),
  storage: z
    .strictObject({
      on_damage: z.enum(['truncateToLastGood', 'refuseStart', 'alertAndContinue']).default('truncateToLastGood'),
      log_entries_max: count(1, 1_000_000_000).default(100_000),
      log_bytes_max: count(1, 1_099_511_627_776).default(268_435_456),
      snapshot_bytes_per_second: count(65_536, 10_737_418_240).default(67_108_864),
      scrub_bytes_per_second: count(0, 10_737_418_240).default(1_048_576),
      seed: z.string().min(1).optional(),
      pause_retention: z.boolean().default(false),
    })
    .readonly()
    .prefault({}),
  archive: z
    .strictObject({
      location: archiveLocation.optional(),
      place: archiveLocation.optional(),
      keep_leaves: count(4096, Number.MAX_SAFE_INTEGER).default(1_000_000),
    })
    .refine(({ location, place }) => location !== undefined || place !== undefined, {
      path: ['location'],
      message: 'is missing; set it in the file, with --archive-location or CIPHERLOG_ARCHIVE_LOCATION',
    })
    .readonly()
    .optional(),
  mirror: z
    .strictObject({
      location: bucketUrl,
      interval_ms: count(1000, 86_400_000).default(60_000),
    })
    .readonly()
    .optional(),
  placement: z
    .strictObject({ choice: z.enum(['rendezvous', 'ring', 'jump']).default('rendezvous') })
    .readonly()
    .prefault({}),
  log: z
    .strictObject({
      level: z.enum(logLevels).default('info'),
      pretty: z.boolean().default(false),
      file: path.optional(),
      file_bytes_max: count(10_000, 1_099_511_627_776).default(logFileBytesMax),
    })
    .readonly()
    .prefault({}),
  tuning: z
    .strictObject({
      tick_ms: count(1, 10_000).default(100),
      heartbeat_ticks: count(1, 1000).default(1),
      election_ticks: count(2, 1000).default(10),
      priority: count(0, 1000).default(0),
      lease_ms: count(0, 60_000).default(0),
      quiesce_ticks: count(0, 1_000_000).default(0),
      idle_mark_ms: count(10, 60_000).default(1000),
      proof_threads: count(0, 64).default(1),
      unapplied_cost_ms_max: count(1, 60_000).default(200),
      signature_table_bytes_max: count(0, 17_179_869_184).default(signatureTableBytesMax),
      memory_budget_bytes: count(memoryBudgetBytesMin, 4_000_000_000).default(memoryBudgetBytesDefault),
    })
    .refine((tuning) => tuning.election_ticks > tuning.heartbeat_ticks, {
      path: ['election_ticks'],
      message: 'must be above heartbeat_ticks, or every follower campaigns before it hears its leader',
    })
    .refine((tuning) => tuning.lease_ms < tuning.election_ticks * tuning.tick_ms * 0.9, {
      path: ['lease_ms'],
      message: 'must be below nine tenths of an election timeout, or a read may be stale when clocks drift',
    })
    .readonly()
    .prefault({}),
})

export interface NodeConfig {
  /** Absolute, as are all paths here. */
  readonly dataDir: string
  readonly keysFile: string
  /** Hardware or a key service that opens the keys, as a PKCS #11 URI. */
  readonly token?: string | undefined
  readonly genesisFile: string
  /** The folder with the modules of applications' state machines. */
  readonly machinesDir?: string | undefined
  /** This replica is not in the genesis. It waits until operators add it. */
  readonly join: boolean
  readonly listen: { readonly api: Address; readonly peers: Address }
  /**
   * The addresses at which clients (a base URL) and other replicas reach this one. Needed if they differ from those on
   * which it listens: behind NAT, with host names, or if it listens on all addresses.
   */
  readonly advertise?: { readonly api?: string | undefined; readonly peers?: Address | undefined } | undefined
  /** PEM files for the API instead of the node's own certificates. */
  readonly tls: { readonly certFile: string; readonly keyFile: string } | undefined
  /** The origins of web pages that may write, or `*` for all. Default: all. */
  readonly allowedOrigins?: readonly string[] | undefined
  readonly peers: readonly {
    /** Lowercase hex. */
    readonly id: string
    readonly address: Address
    /** Base URL. */
    readonly api: string
    /** Raw Ed25519 key in hex, for a replica that joins and whose genesis does not list this peer. */
    readonly tlsKey?: string | undefined
  }[]
  /** Outside witnesses that sign checkpoints, and how many of them must; default: a majority. */
  readonly witnesses?: readonly { readonly vkey: string; readonly url: string }[] | undefined
  readonly witnessesRequired?: number | undefined
  readonly storage: {
    /** What the node does at startup about damage in the log that no second copy on this disk repairs. */
    readonly onDamage: 'truncateToLastGood' | 'refuseStart' | 'alertAndContinue'
    /** Entries and payload bytes of the log that are kept for lagging replicas although a snapshot covers them. */
    readonly logEntriesMax: number
    readonly logBytesMax: number
    /** Bound for fetching a snapshot. */
    readonly snapshotBytesPerSecond: number
    /** Speed at which the log, the state and the trails are each read again, so that damage is found while peers can still repair it. 0: never. */
    readonly scrubBytesPerSecond: number
    /** The folder of a backup, from which the node takes leaves that no replica has intact. */
    readonly seed?: string | undefined
    /** Keeps the data whose retention has expired. Erasures are still carried out. */
    readonly pauseRetention?: boolean
  }
  /** `place` is the setting `archive.location`, to which old files of the trails move. The newest `keepLeaves` stay. */
  readonly archive?: { readonly place: string; readonly keepLeaves: number } | undefined
  /** The bucket that receives the public files of the trails, and the pause between two updates. */
  readonly mirror?: { readonly location: string; readonly intervalMs: number } | undefined
  /** How the placement driver ranks the nodes for a new member, while this node leads the root log. */
  readonly placement?: { readonly choice: 'rendezvous' | 'ring' | 'jump' } | undefined
  readonly log: Pick<LoggerOptions, 'level' | 'pretty' | 'file' | 'fileBytesMax'>
  readonly tuning: {
    readonly tickMs: number
    readonly heartbeatTicks: number
    readonly electionTicks: number
    /** Replicas with a higher priority are preferred as leaders. */
    readonly priority: number
    /** Time for which a leader may answer reads alone after a quorum has answered it. 0: it always asks. */
    readonly leaseMs: number
    /** After this many ticks without work a cluster stops its heartbeats until there is work again. 0: never. */
    readonly quiesceTicks: number
    readonly idleMarkMs: number
    /** At least 1: 0 counts as 1. */
    readonly proofThreads: number
    readonly unappliedCostMsMax: number
    /** Memory for tables that verify signatures faster. 0: none. Only `cipherlog-node run` uses it, not `startNode`. */
    readonly signatureTableBytesMax?: number | undefined
    /** The resident memory that the node aims at under load. The limits of its caches follow from it. Default: 400 MB. */
    readonly memoryBudgetBytes?: number | undefined
  }
}

export interface ConfigKey {
  /** The key in the TOML file, such as `listen.api`. */
  readonly path: string
  readonly variable: string
  readonly flag: string
  /** Placeholder of the value in help texts. */
  readonly value: string
  readonly about: string
  readonly type: 'text' | 'path' | 'integer' | 'boolean' | 'json'
}

const key = (path: string, type: ConfigKey['type'], value: string, about: string): ConfigKey => ({
  path,
  variable: `CIPHERLOG_${path.replaceAll('.', '_').toUpperCase()}`,
  flag: `--${path.replaceAll(/[._]/g, '-')}`,
  value,
  about,
  type,
})

/** Every key that can be set outside the file, with its purpose. */
export const configKeys: readonly ConfigKey[] = [
  key('data_dir', 'path', '<folder>', 'where the node keeps log, state and trail'),
  key('keys_file', 'path', '<file>', 'the keys of this replica, made by `cipherlog-node keygen`'),
  key(
    'token',
    'text',
    '<uri>',
    'hardware or a key service that keeps the keys, as given to `cipherlog-node keygen --token`',
  ),
  key('genesis_file', 'path', '<file>', 'the signed genesis of the cluster'),
  key('machines_dir', 'path', '<folder>', "the modules of applications' state machines"),
  key('join', 'boolean', '<true|false>', 'this replica is not in the genesis: it waits until it is added'),
  key('listen.api', 'text', '<host:port>', 'where clients connect'),
  key('listen.peers', 'text', '<host:port>', 'where the other replicas connect'),
  key('advertise.api', 'text', '<url>', 'base URL by which clients reach this replica; default: where it listens'),
  key('advertise.peers', 'text', '<host:port>', 'where the other replicas reach it; default: where it listens'),
  key('tls.cert_file', 'path', '<file>', 'certificate chain of the API (PEM); its own if absent'),
  key('tls.key_file', 'path', '<file>', 'private key of that certificate (PEM)'),
  key('allowed_origins', 'json', '<json>', 'web pages that may write: ["https://app.example.org", …]; default: all'),
  key('peers', 'json', '<json>', 'the other replicas: [{"id", "address", "api"}, …]'),
  key('witnesses', 'json', '<json>', 'outside witnesses that sign checkpoints: [{"vkey", "url"}, …]'),
  key('witnesses_required', 'integer', '<n>', 'how many of them must sign one; default: a majority'),
  key('storage.on_damage', 'text', '<policy>', 'truncateToLastGood, refuseStart or alertAndContinue'),
  key('storage.log_entries_max', 'integer', '<n>', 'entries of the log kept for replicas that lag'),
  key('storage.log_bytes_max', 'integer', '<bytes>', 'target size of the write-ahead log'),
  key('storage.snapshot_bytes_per_second', 'integer', '<bytes>', 'how fast a snapshot is fetched, at most'),
  key(
    'storage.scrub_bytes_per_second',
    'integer',
    '<bytes>',
    'how fast log, state and trails are reread to find damage; 0: never',
  ),
  key('storage.seed', 'path', '<folder>', 'a backup from which to take leaves that no replica has intact'),
  key('storage.pause_retention', 'boolean', '<true|false>', 'keep data whose retention has expired'),
  key('archive.place', 'text', '<place>', 'deprecated name of archive.location'),
  key('archive.location', 'text', '<folder|url>', 'folder or bucket to which old files of the trail move'),
  key('archive.keep_leaves', 'integer', '<n>', 'newest leaves of each log whose files stay'),
  key('mirror.location', 'text', '<url>', 'bucket that receives the public part of the trail, for auditors'),
  key('mirror.interval_ms', 'integer', '<ms>', 'pause between two updates of that mirror'),
  key('placement.choice', 'text', '<choice>', 'how nodes are ranked for a group: rendezvous, ring or jump'),
  key('log.level', 'text', '<level>', `one of ${logLevels.join(', ')}`),
  key('log.pretty', 'boolean', '<true|false>', 'log text for people instead of JSON'),
  key('log.file', 'path', '<file>', 'where the log goes; default: standard error'),
  key('log.file_bytes_max', 'integer', '<bytes>', 'size at which that file is rotated to <file>.1'),
  key('tuning.tick_ms', 'integer', '<ms>', 'length of a Raft tick'),
  key('tuning.heartbeat_ticks', 'integer', '<n>', 'ticks between heartbeats of a leader'),
  key('tuning.election_ticks', 'integer', '<n>', 'ticks without a leader before a follower campaigns'),
  key('tuning.priority', 'integer', '<n>', 'priority in elections: a higher one is preferred as leader'),
  key('tuning.lease_ms', 'integer', '<ms>', 'how long a leader may answer reads alone; 0: it always asks a quorum'),
  key(
    'tuning.quiesce_ticks',
    'integer',
    '<n>',
    'ticks without work after which heartbeats stop; 0: never, but 50 in groups',
  ),
  key(
    'tuning.idle_mark_ms',
    'integer',
    '<ms>',
    'time after which new leaves are closed without a receipt; with many groups up to 10 times as long',
  ),
  key('tuning.proof_threads', 'integer', '<n>', 'worker threads that check proofs'),
  key(
    'tuning.unapplied_cost_ms_max',
    'integer',
    '<ms>',
    'work waiting to be applied above which proposals are refused',
  ),
  key(
    'tuning.signature_table_bytes_max',
    'integer',
    '<bytes>',
    'memory for tables that verify signatures faster; 0: OpenSSL verifies all',
  ),
  key('tuning.memory_budget_bytes', 'integer', '<bytes>', 'memory that the node aims at under load; sizes its caches'),
]

const knownKeys = new Map(configKeys.map((entry) => [entry.path, entry]))

export interface ConfigSources {
  /** TOML file; paths in it are relative to its folder. */
  readonly file?: string | undefined
  /** Usually `process.env`; paths are relative to the working folder. */
  readonly env: Readonly<Record<string, string | undefined>>
  /** Values by the path of their key, as {@link addConfigFlags} gives them. */
  readonly flags: Readonly<Record<string, string>>
}

/** All sources, merged. */
export interface ReadConfig {
  /** Undefined if there are problems. */
  readonly config: NodeConfig | undefined
  readonly problems: readonly ConfigError[]
  /** Warnings about unknown `CIPHERLOG_*` variables. They are not errors, since other programs share the prefix. */
  readonly warnings: string[]
  /** The values in the form of the file. They include the defaults if there are no problems. */
  readonly values: Readonly<Record<string, unknown>>
  /** The variable or flag that set a key, by the path of the key. Absent: the file or the default. */
  readonly origin: ReadonlyMap<string, string>
}

/**
 * Reads, merges and checks all sources.
 * @returns also warnings about unknown `CIPHERLOG_*` variables.
 * @throws {@link ConfigError} `ERR_CONFIG`
 */
export async function loadConfig(sources: ConfigSources): Promise<{ config: NodeConfig; warnings: string[] }> {
  refuseUnknownOptions('loadConfig', sources, { file: true, env: true, flags: true } satisfies OptionsOf<
    typeof sources
  >)
  const { config, problems, warnings } = await readConfig(sources)
  if (config === undefined) throw problems[0]!
  return { config, warnings }
}

/**
 * Reads, merges and checks all sources, and names all problems.
 * @throws {@link ConfigError} `ERR_CONFIG` if a source is not even readable.
 */
export async function readConfig(sources: ConfigSources): Promise<ReadConfig> {
  const { file, env, flags } = sources
  const fileValues = file === undefined ? {} : parseToml(file, await readConfigFile(file))
  const origin = new Map<string, string>()
  const merged = structuredClone(fileValues)
  if (file !== undefined) resolvePaths(merged, dirname(file))
  const set = (entry: ConfigKey, text: string, source: string): void => {
    assign(merged, entry, parseText(entry, text, source), source)
    // The new name wins over the old one, except that a variable or a flag overrides the file under either name.
    if (entry.path === 'archive.place' && isTable(merged['archive'])) delete merged['archive']['location']
    origin.set(entry.path, source)
  }
  for (const entry of configKeys) {
    const text = env[entry.variable]
    if (text !== undefined) set(entry, text, entry.variable)
  }
  for (const [path, text] of Object.entries(flags)) {
    const entry = knownKeys.get(path)
    if (entry === undefined) throw new ConfigError('flags', path, unknownKey(path, [...knownKeys.keys()]))
    set(entry, text, entry.flag)
  }
  const result = settingsSchema.refine(...enoughWitnesses).safeParse(merged, { reportInput: true })
  const { data, error } = result
  return {
    config: data && toNodeConfig(data),
    problems: error?.issues.flatMap(eachKey).map((issue) => asConfigError(error, issue, origin, file)) ?? [],
    warnings: unknownVariables(env),
    values: data ?? merged,
    origin,
  }
}

/** Adds a flag for every key to `command`. The returned function collects the flags that were given. */
export function addConfigFlags(command: Command): () => Record<string, string> {
  for (const entry of configKeys) command.option(`${entry.flag} ${entry.value}`, entry.about)
  return () => {
    const given = command.opts<Record<string, string | undefined>>()
    const flags: Record<string, string> = {}
    for (const entry of configKeys) {
      const name = entry.flag.slice(2).replaceAll(/-(.)/g, (_match, letter: string) => letter.toUpperCase())
      if (given[name] !== undefined) flags[entry.path] = given[name]
    }
    return flags
  }
}

export async function readConfigFile(file: string): Promise<string> {
  let bytes: Uint8Array
  try {
    bytes = await readFile(file)
  } catch (cause) {
    throw new ConfigError(file, '', 'cannot be read; check the path given with --config', cause)
  }
  try {
    return decodeFileText(bytes).text
  } catch (cause) {
    throw new ConfigError(file, '', (cause as Error).message.replace(/\.$/, ''), cause)
  }
}

function parseToml(file: string, text: string): Record<string, unknown> {
  try {
    return parse(text)
  } catch (cause) {
    if (!(cause instanceof TomlError)) throw cause
    throw new ConfigError(`${file}:${cause.line}:${cause.column}`, '', tomlProblem(cause, text), cause)
  }
}

/** Makes the relative paths in the file absolute. Values of other types are left for the check. */
function resolvePaths(values: Record<string, unknown>, folder: string): void {
  for (const { type, path } of configKeys) {
    if (type !== 'path') continue
    const names = path.split('.')
    const last = names.pop()!
    const table = names.reduce<unknown>((at, name) => (isTable(at) ? at[name] : undefined), values)
    if (isTable(table) && typeof table[last] === 'string' && table[last] !== '') {
      table[last] = resolveSetting(path, table[last], folder)
    }
  }
}

function resolveSetting(name: string, value: string, folder = '.'): string {
  return (name === 'storage.seed' ? splitPaths(value) : [value]).map((path) => resolve(folder, path)).join(':')
}

function parseText(entry: ConfigKey, text: string, source: string): unknown {
  switch (entry.type) {
    case 'text':
      return text
    case 'path':
      return text === '' ? '' : resolveSetting(entry.path, text)
    case 'integer':
      return /^\d{1,15}$/.test(text) ? Number(text) : text
    case 'boolean':
      return text === 'true' ? true : text === 'false' ? false : text
    case 'json':
      try {
        return JSON.parse(text)
      } catch (cause) {
        throw new ConfigError(source, entry.path, 'is not valid JSON', cause)
      }
  }
}

function assign(values: Record<string, unknown>, entry: ConfigKey, value: unknown, source: string): void {
  const names = entry.path.split('.')
  const last = names.pop()!
  let table = values
  for (const name of names) {
    const inner = (table[name] ??= {})
    if (!isTable(inner)) throw new ConfigError(source, entry.path, `${name} is not a table in the file`)
    table = inner
  }
  table[last] = value
}

const isTable = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !Array.isArray(value)

/** One issue can name several unknown keys. */
const eachKey = (issue: z.core.$ZodIssue): z.core.$ZodIssue[] =>
  issue.code === 'unrecognized_keys' ? issue.keys.map((unknown) => ({ ...issue, keys: [unknown] })) : [issue]

function asConfigError(
  error: z.ZodError,
  issue: z.core.$ZodIssue,
  origin: ReadonlyMap<string, string>,
  file: string | undefined,
): ConfigError {
  const keyPath = issue.path.join('.')
  const inFile = file ?? 'configuration'
  if (issue.code === 'unrecognized_keys') {
    const path = [...issue.path, issue.keys[0]!].join('.')
    const prefix = keyPath === '' ? '' : `${keyPath}.`
    const siblings = /^peers\.\d+$/.test(keyPath)
      ? Object.keys(peer.unwrap().shape).map((name) => prefix + name)
      : [...new Set([...knownKeys.keys()].flatMap(withTables))].filter((known) => known.startsWith(prefix))
    return new ConfigError(inFile, path, unknownKey(path, siblings), error)
  }
  const entry = knownKeys.get(keyPath)
  const source = origin.get(keyPath) ?? (keyPath.startsWith('peers.') ? origin.get('peers') : undefined) ?? inFile
  if (issue.code === 'invalid_type' && issue.input === undefined && isMissing(error, keyPath)) {
    const how =
      entry === undefined ? 'set it in the file' : `set it in the file, with ${entry.flag} or ${entry.variable}`
    return new ConfigError(source, keyPath, `is missing; ${how}`, error)
  }
  return new ConfigError(source, keyPath, entry === undefined ? issue.message : problemOf(issue, entry), error)
}

const typeNames = {
  text: 'text',
  path: 'a path',
  integer: 'a whole number',
  boolean: 'true or false',
  json: 'a list',
} as const

/** The unit of a value, by its placeholder. */
const units: Readonly<Record<string, string>> = { '<ms>': 'milliseconds', '<bytes>': 'bytes' }

/** Names the expected value with its unit, and the value that was given. */
function problemOf(issue: z.core.$ZodIssue, { type, value }: ConfigKey): string {
  const unit = units[value]
  const came = `not ${JSON.stringify(issue.input)}`
  if (issue.code === 'invalid_type') {
    return `must be ${typeNames[type]}${unit === undefined ? '' : ` of ${unit}`}, ${came}`
  }
  if (issue.input === '') return 'is empty'
  if (type !== 'integer') return issue.message
  const suffix = unit === undefined ? '' : ` ${unit}`
  if (issue.code === 'too_small') return `must be at least ${issue.minimum}${suffix}, ${came}`
  if (issue.code === 'too_big') return `must be at most ${issue.maximum}${suffix}, ${came}`
  return issue.message
}

/** Zod says "received undefined" for a missing key and leaves `input` out. */
const isMissing = (error: z.ZodError, keyPath: string): boolean =>
  error.issues.some((issue) => issue.path.join('.') === keyPath && issue.message.endsWith('received undefined'))

/** `a.b` → `a`, `a.b`. */
const withTables = (path: string): string[] =>
  path.split('.').map((_name, index, names) => names.slice(0, index + 1).join('.'))

function unknownKey(path: string, known: readonly string[]): string {
  const guess = nearest(path, known)
  return guess === undefined ? 'no such key; the example file lists all' : `no such key; did you mean ${guess}?`
}

function unknownVariables(env: Readonly<Record<string, string | undefined>>): string[] {
  const known = configKeys.map((entry) => entry.variable)
  return Object.keys(env)
    .filter((name) => name.startsWith('CIPHERLOG_') && ![...known, ...othersVariables].includes(name))
    .map((name) => {
      const guess = nearest(name, known)
      return `${name} is not read by a node${guess === undefined ? '' : `; did you mean ${guess}?`}`
    })
}

function toNodeConfig(data: z.infer<typeof settingsSchema>): NodeConfig {
  const { tuning } = data
  return {
    dataDir: data.data_dir,
    keysFile: data.keys_file,
    token: data.token,
    genesisFile: data.genesis_file,
    machinesDir: data.machines_dir,
    join: data.join,
    listen: data.listen,
    advertise: data.advertise,
    tls: data.tls === undefined ? undefined : { certFile: data.tls.cert_file, keyFile: data.tls.key_file },
    allowedOrigins: data.allowed_origins,
    peers: data.peers.map(({ tls_key: tlsKey, ...rest }) => ({ ...rest, tlsKey })),
    witnesses: data.witnesses,
    witnessesRequired: data.witnesses_required,
    storage: {
      onDamage: data.storage.on_damage,
      logEntriesMax: data.storage.log_entries_max,
      logBytesMax: data.storage.log_bytes_max,
      snapshotBytesPerSecond: data.storage.snapshot_bytes_per_second,
      scrubBytesPerSecond: data.storage.scrub_bytes_per_second,
      ...(data.storage.seed !== undefined && { seed: data.storage.seed }),
      pauseRetention: data.storage.pause_retention,
    },
    ...(data.archive && {
      archive: { place: (data.archive.location ?? data.archive.place)!, keepLeaves: data.archive.keep_leaves },
    }),
    ...(data.mirror && { mirror: { location: data.mirror.location, intervalMs: data.mirror.interval_ms } }),
    placement: data.placement,
    log: {
      level: data.log.level,
      pretty: data.log.pretty,
      file: data.log.file,
      fileBytesMax: data.log.file_bytes_max,
    },
    tuning: {
      tickMs: tuning.tick_ms,
      heartbeatTicks: tuning.heartbeat_ticks,
      electionTicks: tuning.election_ticks,
      priority: tuning.priority,
      leaseMs: tuning.lease_ms,
      quiesceTicks: tuning.quiesce_ticks,
      idleMarkMs: tuning.idle_mark_ms,
      proofThreads: tuning.proof_threads,
      unappliedCostMsMax: tuning.unapplied_cost_ms_max,
      signatureTableBytesMax: tuning.signature_table_bytes_max,
      memoryBudgetBytes: tuning.memory_budget_bytes,
    },
  }
}
