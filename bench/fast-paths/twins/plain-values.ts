/** cbor2 encodes and decodes every value. */
import * as fast from '../../../packages/client/src/model/content.ts'

export * from '../../../packages/client/src/model/content.ts'

export const decodeContent = fast.decodeAnyContent

export const encodeContent: typeof fast.encodeContent = (name, value, partition, tags) => {
  const rest = tags !== undefined ? [partition ?? null, tags] : partition !== undefined ? [partition] : []
  return fast.encodeAnyValue([name, value, ...rest])
}
