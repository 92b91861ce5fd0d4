/** Finds the folders that commands have set aside in a cluster directory. No node runs in them, so no erasure reaches them. */
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { unlessMissing } from '@cipherlog/core/files'
import { listNodes } from '../layout.ts'

/** The folders that restores, `cluster remove` and `cluster replace` have left, in this order. */
export async function findFormerFolders(directory: string): Promise<string[]> {
  const found = [
    ...(await matching(directory, /^(?:nodes|hosts)\.\d+$/)),
    ...(await matching(join(directory, 'nodes'), /^[0-9a-f]{32}$/)),
  ]
  for (const node of await listNodes(directory)) found.push(...(await matching(node.directory, /^data\.\d+$/)))
  return found
}

async function matching(folder: string, pattern: RegExp): Promise<string[]> {
  const entries = (await unlessMissing(readdir(folder, { withFileTypes: true }))) ?? []
  const names = entries.filter((entry) => !entry.isFile() && pattern.test(entry.name)).map(({ name }) => name)
  return names.sort().map((name) => join(folder, name))
}
