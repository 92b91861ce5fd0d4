/**
 * Chooses between the cluster of a folder and that of a secret (docs/reference/configuration.md "Which cluster is used").
 * Node only. Every command loads this module, so the decoders are loaded only when two clusters must be compared.
 *
 * Invariant: a source that is not chosen causes at most a warning.
 */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { CipherlogError, decodeFileText, emitWarning, toHex, type Warning } from '@cipherlog/core'

type Environment = Readonly<Record<string, string | undefined>>
type Warn = (warning: Warning) => void

/** Programs rely on the order that their entry has always had. A sidecar takes the folder if that holds a cluster. */
export type ClusterOrder = 'folder first' | 'sidecar' | 'secret first'

export interface ClusterSources {
  /** An argument of the caller, which comes before the environment. */
  readonly folder?: string | undefined
  readonly secret?: string | undefined
  readonly env?: Environment | undefined
  readonly onWarning?: Warn | undefined
}

export interface ChosenCluster {
  readonly folder: string
  /** Undefined if the folder is chosen. */
  readonly secret: string | undefined
  /** Whether the folder and the secret are known to name different clusters. */
  readonly isConflict: boolean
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
 * @throws CipherlogError `ERR_DIRECTORY` if the folder in a sidecar's argument does not exist; `ERR_SECRET` if the file of
 *   the chosen secret cannot be read.
 */
export async function chooseCluster(order: ClusterOrder, sources: ClusterSources): Promise<ChosenCluster> {
  const { env = process.env, onWarning = emitWarning } = sources
  const folder = folderOf(sources.folder, order === 'secret first' ? {} : env)
  const source = sources.secret === undefined ? variableOf(env) : 'the option secret'
  const hasFolder = holdsCluster(folder)
  const takesSecret = order === 'secret first' || (order === 'sidecar' && !hasFolder)
  // A sidecar reports an empty secret as a missing one, and `open` ignores it.
  if (source === undefined)
    return {
      folder,
      secret: takesSecret && order === 'sidecar' ? env['CIPHERLOG_SECRET'] : undefined,
      isConflict: false,
    }

  const warn = (message: string): void => onWarning({ code: 'other-cluster', severity: 'warning', message })
  if (order === 'sidecar' && !hasFolder) {
    if (sources.folder !== undefined && !isThere(folder)) {
      const message = `The folder ${folder} does not exist. Correct --dir, or leave it out to use the cluster of ${source}.`
      throw new CipherlogError('ERR_DIRECTORY', message)
    }
    if ((sources.folder ?? env['CIPHERLOG_DIR']) !== undefined)
      warn(`There is no cluster in ${folder}, so the cluster of ${source} is used.`)
  }
  const secret = takesSecret ? (sources.secret ?? secretOfEnvironment(env, onWarning)) : undefined
  if (!hasFolder) return { folder, secret, isConflict: false }

  let ofFolder: NamedCluster, ofSecret: NamedCluster
  try {
    ofFolder = await clusterOfFolder(folder)
    ofSecret = await clusterOfSecret(secret ?? secretOfEnvironment(env, onWarning)!, source)
  } catch (error) {
    if (!(error instanceof CipherlogError)) throw error
    warn(`The cluster in ${folder} cannot be compared with that of ${source}. ${error.message}`)
    return { folder, secret, isConflict: false }
  }
  const isConflict = ofFolder.id !== ofSecret.id
  const [used, unused] = takesSecret ? [ofSecret, ofFolder] : [ofFolder, ofSecret]
  if (isConflict) warn(`The cluster ${used.text} is used, and not the cluster ${unused.text}.`)
  return { folder, secret, isConflict }
}

/**
 * `CIPHERLOG_SECRET`, or else the content of the file that `CIPHERLOG_SECRET_FILE` names.
 * @throws CipherlogError `ERR_SECRET` if that file cannot be read.
 */
export function secretOfEnvironment(env: Environment = process.env, warn: Warn = emitWarning): string | undefined {
  const { CIPHERLOG_SECRET: secret, CIPHERLOG_SECRET_FILE: file } = env
  if (!file) return secret
  if (!secret) return readSecretFile(file)
  const message = 'CIPHERLOG_SECRET_FILE has no effect, because CIPHERLOG_SECRET is set too. Remove one of them.'
  warn({ code: 'secret-file-ignored', severity: 'warning', message })
  return secret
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

async function clusterOfSecret(secret: string, source: string): Promise<NamedCluster> {
  const { trustPolicy, endpoints } = (await import('../keys/client-secret.ts')).decodeSecret(secret)
  const id = toHex(trustPolicy.cluster)
  return { id, text: `of ${source} (${id.slice(0, 8)}) at ${endpoints[0]}` }
}
