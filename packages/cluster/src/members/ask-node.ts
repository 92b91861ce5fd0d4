/** One request to a path below `/backup` on a node's peer port, where it also reports its groups and its losses. */
import { buffer } from 'node:stream/consumers'
import { errorCode } from '@cipherlog/core'
import type { ClusterAdmin } from './admin.ts'

/** Returns the whole answer, or undefined if the node does not answer. */
export async function askNode(admin: Pick<ClusterAdmin, 'replicaAt'>, address: string, path: string, method?: 'POST') {
  try {
    const answer = await (await admin.replicaAt(address))?.backup(path, method && { method })
    return answer && { status: answer.status, body: await buffer(answer.body) }
  } catch (error) {
    if (errorCode(error) !== 'ERR_UNAVAILABLE') throw error
    return undefined
  }
}
