/** What the exporter of a self-contained export signs. The export itself is JSON Lines. */
import { bytes, tuple, uint } from '@cipherlog/core'
import { clusterId, id16 } from './common.ts'

/** [cluster, exporter, digest of all earlier lines, records, leftOut, unreadable]. It is signed under the label `export`. */
export const exportClaim = tuple(clusterId, id16, bytes(32), uint(), uint(), uint())
