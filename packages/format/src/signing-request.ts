/**
 * Key events that wait for the signatures of operators on other machines. Each operator adds its signatures to a copy of
 * the file, and somebody sends them. The file is one line of text: `cipherlog-signing-request:` and base64.
 *
 * Nothing in it is secret. It names the signers' keys so that each finds its own index; a wrong list makes signatures that
 * the cluster refuses.
 */
import { array, bytes, constant, record, text, uint, type TypeOf } from '@cipherlog/core'
import { clusterId, formatVersion, keyQuorum } from './common.ts'
import { roleSignature } from './genesis.ts'
import { keyEventBytesMax } from './key-event.ts'

/** Operations such as `keys rotate` need a few events, one after the other. */
export const requestedEventsMax = 64

export const signingRequest = record('signing-request', {
  version: [0, constant(formatVersion)],
  cluster: [1, clusterId],
  /** Name of the cluster, for people. */
  name: [2, text(128)],
  /** The signers: the operators (1), or the recovery set (2). */
  role: [3, uint(2, 1)],
  signers: [4, keyQuorum],
  /** In the order in which they are sent. */
  events: [
    5,
    array(
      record('requested-event', { event: [1, bytes(1, keyEventBytesMax)], signatures: [2, array(roleSignature, 16)] }),
      requestedEventsMax,
      1,
    ),
  ],
})
export type SigningRequest = TypeOf<typeof signingRequest>
