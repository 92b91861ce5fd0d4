/**
 * Read requests: a client signs one to fetch ciphertext from a namespace that is not public. Label `read-request`, by the
 * client's key.
 *
 * These bytes are never sent. The replica rebuilds them from the request that it is about to answer, so a signature is
 * valid for that request alone, at that replica, for a short time.
 */
import { array, boolean, bytes, constant, enumeration, record, text, uint, type TypeOf } from '@cipherlog/core'
import { clusterId, formatVersion, id16, publicKey, timeMs } from './common.ts'

/** The call that is requested. Each call has the same optional fields as its request. */
export const readCalls = {
  value: 1,
  cell: 2,
  leaf: 3,
  envelope: 4,
  watch: 5,
  values: 6,
  list: 7,
  history: 8,
  cells: 9,
  envelopes: 10,
  envelopesById: 11,
} as const

/** How far the client's time may be from the replica's, either way, milliseconds. */
export const readRequestMsMax = 60_000

export const readRequest = record(
  'read-request',
  {
    version: [0, constant(formatVersion)],
    cluster: [1, clusterId],
    client: [2, id16],
    /** When it was signed, by the client's clock. */
    time: [3, timeMs],
    call: [4, enumeration(readCalls)],
  },
  {
    /** TLS key of the replica that receives the request; absent if certificates come from a CA. */
    replica: [5, publicKey],
    /** Exactly as in the request, so it may not be a valid name. */
    namespace: [6, text(512)],
    /** The stored key of a value or cell; for a list, the prefix of its keys. */
    key: [7, bytes(0, 512)],
    linearizable: [8, boolean()],
    generation: [9, uint()],
    /** The leaf, or the first leaf. For a history, `leaf` and `command` are the position before which it begins. */
    leaf: [10, uint()],
    /** Id of a key envelope. */
    envelope: [11, bytes(32)],
    /** Stored keys of several values. */
    keys: [12, array(bytes(1, 512), 256, 1)],
    /** The stored key, or the id of an envelope, after which a list begins. */
    after: [13, bytes(0, 512)],
    /** Number of values that a list or history may have. */
    max: [14, uint(256, 1)],
    command: [15, uint(256)],
    /** Ids of several key envelopes. */
    envelopes: [16, array(bytes(32), 256, 1)],
  },
)
export type ReadRequest = TypeOf<typeof readRequest>
