/** cbor2 encodes and decodes every value. */
import * as fast from '../../../packages/value/src/content.ts'

export * from '../../../packages/value/src/content.ts'

export const decodeContent = fast.decodeAnyContent

export const encodeContent: typeof fast.encodeContent = (name, value, partition, tags) => {
  const rest = tags !== undefined ? [partition ?? null, tags] : partition !== undefined ? [partition] : []
  return fast.encodeAnyValue([name, value, ...rest])
}
