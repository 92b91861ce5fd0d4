/** Nodes as commands name them: by their number in the cluster directory, or by peer id. */
import { integer } from './arguments.ts'
import { nodeNumbered, type NodeFiles } from '../cluster/layout.ts'
import type { Context } from '../context.ts'
import { UsageError } from '../exit-codes.ts'

const isPeerId = (name: string): boolean => /^[0-9a-f]{32}$/.test(name)

/** The files of a node here. */
export function nodeHere({ directory }: Context, name: string): Promise<NodeFiles> {
  if (isPeerId(name)) {
    throw new UsageError(
      `Give the number of the node here, or --member if ${name} runs elsewhere; if its keys are lost too, remove it and add another.`,
    )
  }
  return nodeNumbered(directory, integer(1, 99)(name))
}

export async function peerIdNamed(context: Context, name: string): Promise<string> {
  if (isPeerId(name)) return name
  const { peerIdOf } = await import('../cluster/node-files.ts')
  return peerIdOf(await nodeHere(context, name))
}
