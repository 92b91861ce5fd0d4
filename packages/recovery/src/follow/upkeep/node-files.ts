/** The trail files of the nodes, for the repair of a followed folder. The caller verifies every byte. */
import { CipherlogError } from '@cipherlog/core'
import type { TrailSource } from '@cipherlog/storage'
import type { Nodes } from '../nodes.ts'

const firstBytes = 16 * 1024 * 1024

/** @param folder - the name of a trail. */
export function trailsOnNodes(nodes: Nodes, folder: string): TrailSource[] {
  return nodes.inTurn(nodes.all).map((node) => ({
    async file(path) {
      // A node sends whole files, and a pack may not fit into memory.
      const get = (start: number, length: number) =>
        nodes.request(node, `/${folder}/${path}`, { range: { start, length } })
      const first = await get(0, firstBytes)
      if (first?.status !== 200) return undefined
      const read = async (start: number, length: number): Promise<Uint8Array> => {
        const bytes =
          start + length <= firstBytes ? first.bytes.subarray(start, start + length) : (await get(start, length))?.bytes
        if (bytes === undefined) throw new CipherlogError('ERR_UNAVAILABLE', `A node has stopped sending ${path}.`)
        return bytes
      }
      return { size: first.size, read }
    },
  }))
}
