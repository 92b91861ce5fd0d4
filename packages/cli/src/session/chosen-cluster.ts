/** Tells the user which cluster a command acts on. The SDK makes the choice. */
import { chooseCluster, clusterOfFolder, holdsCluster, type ChosenCluster } from '@cipherlog/client/choose-cluster'
import { CipherlogError } from '@cipherlog/core'
import type { Context } from './context.ts'

export type ClusterContext = Pick<Context, 'directory' | 'givenDirectory' | 'env' | 'output'>

/** Each command has one output. */
const choices = new WeakMap<Context['output'], Promise<ChosenCluster>>()

/** Chooses and warns once for each command, so a sidecar calls this before anything connects. */
export function chosenCluster(
  { givenDirectory, env, output }: ClusterContext,
  order: 'folder first' | 'sidecar' = 'folder first',
): Promise<ChosenCluster> {
  if (!choices.has(output))
    choices.set(
      output,
      chooseCluster(order, { folder: givenDirectory, env, onWarning: ({ message }) => output.warn(message) }),
    )
  return choices.get(output)!
}

const noted = new WeakSet<Context['output']>()

/** Prints one line before a command's first plan, erasure or question, unless the folder has no cluster yet. */
export async function noteCluster(context: ClusterContext): Promise<void> {
  const { directory, output } = context
  if (noted.has(output) || !holdsCluster(directory)) return
  noted.add(output)
  await chosenCluster(context)
  output.note(`Cluster: ${(await clusterOfFolder(directory)).text}`)
}

/**
 * A project's local node has the namespaces of production and needs no passphrase, so a command would succeed there.
 * @throws CipherlogError `ERR_DIRECTORY` if everything but the default folder points to production.
 */
export async function refuseUnnamedLocalNode(context: ClusterContext): Promise<void> {
  const { directory, givenDirectory, env } = context
  if (env['NODE_ENV'] !== 'production' || (givenDirectory ?? env['CIPHERLOG_DIR']) !== undefined) return
  const { onDemandNode } = await import('@cipherlog/cluster/local/on-demand')
  if (!(await chosenCluster(context)).isConflict || (await onDemandNode(directory)) === undefined) return
  const message = `NODE_ENV is production, and the secret in CIPHERLOG_SECRET or CIPHERLOG_SECRET_FILE names another cluster than the local node in ${directory}. Nothing was changed. Name the folder of the cluster that you mean with --dir.`
  throw new CipherlogError('ERR_DIRECTORY', message)
}
