/** Tells the operator about the folders that former nodes leave in an archive. */
import { errorCode } from '@cipherlog/core'
import { loadConfig } from '@cipherlog/server'
import { listNodes } from '../layout.ts'

export const formerArchiveWarning = (location: string): string =>
  `The archive in ${location} keeps the folder of each former node, which no erasure reaches. \`cipherlog doctor\` names those folders; delete them together with the other files of those nodes.`

/** One warning for each archive of the local nodes. */
export async function formerArchiveWarnings(directory: string): Promise<string[]> {
  const locations = new Set<string>()
  for (const { configFile: file } of await listNodes(directory)) {
    const loaded = await loadConfig({ file, env: {}, flags: {} }).catch((error: unknown) => {
      // The node of a damaged file says so when it starts.
      if (errorCode(error) === undefined) throw error
    })
    if (loaded?.config.archive !== undefined) locations.add(loaded.config.archive.place)
  }
  return [...locations].map(formerArchiveWarning)
}
