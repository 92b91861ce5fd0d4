/** Asks a replica which cluster it belongs to, for somebody who has no trust policy yet. Node only. */
import { DecodeError, fromHex } from '@cipherlog/core'
import { splitOrigin } from '@cipherlog/format'
import { nodeDial } from './node-connection.ts'

/**
 * The cluster of the replica at an address: its id, 32 bytes, and its name. Nothing verifies the answer, so it may only
 * be used in what an operator of the cluster checks, such as a request to join.
 * @param address - `https://host:port`.
 * @throws CipherlogError `ERR_UNAVAILABLE`.
 */
export async function clusterAt(address: string): Promise<{ readonly cluster: Uint8Array; readonly name: string }> {
  const connection = nodeDial({ kind: 'any' })(address, () => undefined)
  try {
    const { cluster, origin } = await connection.status()
    if (!/^[0-9a-f]{64}$/.test(cluster)) {
      throw new DecodeError('ERR_DECODE_VALUE', `${address} names no cluster; check that a replica listens there.`)
    }
    return { cluster: fromHex(cluster), name: splitOrigin(origin).name }
  } finally {
    connection.close()
  }
}
