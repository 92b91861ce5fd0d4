/** Tells the user which cluster a command acts on. The SDK makes the choice. */
import { clusterOfFolder, holdsCluster } from '@cipherlog/client/choose-cluster'
import type { Context } from './context.ts'

const noted = new WeakSet<Context['output']>()

/** Prints one line before a command's first plan, erasure or question, unless the folder has no cluster yet. */
export async function noteCluster({ directory, output }: Context): Promise<void> {
  if (noted.has(output) || !holdsCluster(directory)) return
  noted.add(output)
  output.note(`Cluster: ${(await clusterOfFolder(directory)).text}`)
}
