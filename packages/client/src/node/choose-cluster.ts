/**
 * Chooses between the cluster of a folder and that of a secret (docs/reference/configuration.md "Which cluster is used").
 * Node only. Every command loads this module, so the decoders are loaded only when two clusters must be compared.
 *
 * Invariant: the folder is chosen beside a secret only if an argument names it, or if both are known to name the same cluster.
 */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { CipherlogError, decodeFileText, toHex } from '@cipherlog/core'

type Environment = Readonly<Record<string, string | undefined>>

/** Programs rely on the order that their entry has always had. */
export type ClusterOrder =
  /** `open` takes the option `secret`, then the secret of the environment, then the option `local`, and then `.cipherlog`. */
  | 'secret first'
  /** Most commands and `Cipherlog.open` take the folder that `--dir` or the argument names, then `CIPHERLOG_DIR`, and then `.cipherlog`. */
  | 'folder first'
  /** `agent`, `bridge`, `keys rewrap` and `keys rekey` take that folder if it holds a cluster, or else the secret, unless `--dir` is given. */
  | 'sidecar'

export interface ClusterSources {
  /** An argument of the caller, which comes before the environment. */
  readonly folder?: string | undefined
  readonly secret?: string | undefined
  readonly env?: Environment | undefined
}

export interface ChosenCluster {
  readonly folder: string
  /** Undefined if the folder is chosen. */
  readonly secret: string | undefined
}

export interface NamedCluster {
  /** In hex. */
  readonly id: string
  /** For people. */
  readonly text: string
}

export const folderOf = (given: string | undefined, env: Environment): string =>
  given ?? env['CIPHERLOG_DIR'] ?? '.cipherlog'

/**
 * @throws CipherlogError `ERR_DIRECTORY` if it is in doubt which cluster is meant, or if the folder in a sidecar's argument holds
 *   no cluster; `ERR_SECRET` as {@link secretOfEnvironment}.
 */
export async function chooseCluster(order: ClusterOrder, sources: ClusterSources): Promise<ChosenCluster> {
  const { env = process.env } = sources
  const source = variableOf(env)
  if (order === 'secret first') {
    // `open` ignores an empty variable.
    const secret = sources.secret ?? (source === undefined ? undefined : secretOfEnvironment(env))
    return { folder: folderOf(sources.folder, {}), secret }
  }
  const folder = folderOf(sources.folder, env)
  if (holdsCluster(folder)) {
    if (sources.folder === undefined && source !== undefined) await requireSameCluster(folder, source, env)
  } else if (order === 'sidecar') {
    if (sources.folder === undefined || source === undefined) return { folder, secret: secretOfEnvironment(env) }
    const message = `There is no cluster in ${folder}. Correct --dir, or leave it out to use the cluster of ${source}.`
    throw new CipherlogError('ERR_DIRECTORY', message)
  }
  return { folder, secret: undefined }
}

async function requireSameCluster(folder: string, source: string, env: Environment): Promise<void> {
  const remedy = `Nothing was done. Name the folder that you mean with --dir, or in the argument of Cipherlog.open, or unset ${source}.`
  const ofFolder = await clusterOfFolder(folder)
  const ofSecret = await clusterOfSecret(env, source).catch((cause: unknown) => {
    if (!(cause instanceof CipherlogError)) throw cause
    const message = `The cluster ${ofFolder.text} cannot be compared with that of ${source}. ${cause.message} ${remedy}`
    throw new CipherlogError('ERR_DIRECTORY', message, { cause })
  })
  if (ofFolder.id === ofSecret.id) return
  const message = `Two clusters could be meant: the cluster ${ofFolder.text}, and the cluster ${ofSecret.text}. ${remedy}`
  throw new CipherlogError('ERR_DIRECTORY', message)
}

/**
 * `CIPHERLOG_SECRET`, or else the content of the file that `CIPHERLOG_SECRET_FILE` names.
 * @throws CipherlogError `ERR_SECRET` if that file cannot be read, or if both are set and differ.
 */
export function secretOfEnvironment(env: Environment = process.env): string | undefined {
  const { CIPHERLOG_SECRET: secret, CIPHERLOG_SECRET_FILE: file } = env
  if (!file) return secret
  const inFile = readSecretFile(file)
  if (!secret || secret.trim() === inFile.trim()) return inFile
  const message =
    'CIPHERLOG_SECRET and the file in CIPHERLOG_SECRET_FILE hold different secrets. Unset one of the two variables.'
  throw new CipherlogError('ERR_SECRET', message)
}

function variableOf(env: Environment): string | undefined {
  return ['CIPHERLOG_SECRET', 'CIPHERLOG_SECRET_FILE'].find((name) => (env[name] ?? '') !== '')
}

/** The error has neither the path nor a cause, because somebody may have put the secret itself into the variable. */
function readSecretFile(file: string): string {
  let problem = 'is empty'
  try {
    const { text } = decodeFileText(readFileSync(file))
    if (text.trim() !== '') return text
  } catch (error) {
    problem = `cannot be read (${(error as NodeJS.ErrnoException).code})`
  }
  const message = `The file that CIPHERLOG_SECRET_FILE names ${problem}. Give the path of a file that holds the secret.`
  throw new CipherlogError('ERR_SECRET', message)
}

// Paths reach the file system only as parameters, so that no bundler traces the default folder and copies its keys.
const isThere = (path: string): boolean => existsSync(path)

export const holdsCluster = (folder: string): boolean => isThere(join(folder, 'cipherlog.toml'))

/** @throws CipherlogError `ERR_DIRECTORY`, `ERR_FILE` */
export async function clusterOfFolder(folder: string): Promise<NamedCluster> {
  const [{ readProfile }, { readTrustPolicy }] = await Promise.all([
    import('./profile.ts'),
    import('./cluster-folder.ts'),
  ])
  const { name, directory, trustPolicyFile } = await readProfile(folder)
  const id = toHex((await readTrustPolicy(trustPolicyFile)).cluster)
  return { id, text: `${name} (${id.slice(0, 8)}) in ${directory}` }
}

async function clusterOfSecret(env: Environment, source: string): Promise<NamedCluster> {
  const { trustPolicy, endpoints } = (await import('../keys/client-secret.ts')).decodeSecret(secretOfEnvironment(env))
  const id = toHex(trustPolicy.cluster)
  return { id, text: `of ${source} (${id.slice(0, 8)}) at ${endpoints[0]}` }
}
