/** A stored cluster of one node and rules 4, which release 0.6.0 has written (test/support/make-older-rules.ts). */
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { readProfile } from '@cipherlog/client/profile'
import { startProcesses, type ProcessCluster } from '../integration/processes.ts'
import { firstRelease, unpackData } from '../released/releases.ts'

/**
 * It has the logs `audit`, `older` and `brief`, and the kv namespaces `plans`, `deeds` and `private`, which needs a grant to read.
 * `older` has the record 1, and `deeds` has `text` under the name `older`.
 */
export function startRules4(): Promise<ProcessCluster> {
  return startProcesses({
    nodes: 1,
    async create(directory) {
      await mkdir(directory)
      await unpackData({ ...firstRelease, directory: join(import.meta.dirname, 'rules-4') }, directory)
      return readProfile(directory)
    },
  })
}
