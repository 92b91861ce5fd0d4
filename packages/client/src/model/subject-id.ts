/**
 * Subject ids. The log stores only a keyed hash of a subject, so a reader cannot learn the subject's text. The id is that hash
 * with the cluster in which it is valid. It lets a program write a value again under the subject that the value had.
 */
import { fromHex, toHex } from '@cipherlog/core'

const idPattern = /^([0-9a-f]+)\.([0-9a-f]{66})$/

/** @param blinded - the blinded subject, as it appears in an envelope. */
export function subjectIdOf(cluster: Uint8Array, blinded: Uint8Array): string {
  return `${toHex(cluster)}.${toHex(blinded)}`
}

/** @throws RangeError unless the text is a subject id of this cluster. */
export function parseSubjectId(cluster: Uint8Array, subjectId: string): Uint8Array {
  const [, ofCluster, blinded] = idPattern.exec(subjectId) ?? []
  if (blinded === undefined) throw new RangeError('subjectId must be the subjectId of a value that was read')
  // Another cluster hashes subjects under other keys, so eraseSubject() would miss the value.
  if (ofCluster !== toHex(cluster)) {
    throw new RangeError('subjectId belongs to another cluster; give the text of the subject as `subject` instead')
  }
  return fromHex(blinded)
}

/** Whether a text is a subject id of this cluster. The id of another cluster can serve as an ordinary subject. */
export function isSubjectId(cluster: Uint8Array, text: string): boolean {
  const [, ofCluster] = idPattern.exec(text) ?? []
  return ofCluster !== undefined && ofCluster === toHex(cluster)
}
