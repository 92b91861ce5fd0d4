/** cbor2 encodes and decodes every value. */
import type * as fast from '../../../packages/client/src/model/plain-values.ts'

export { depthMax } from '../../../packages/client/src/model/plain-values.ts'

export const writePlain: typeof fast.writePlain = (writer, value, depth, { encode }) => writer.raw(encode(value, depth))

export const readPlain: typeof fast.readPlain = (reader) => reader.fail('ERR_DECODE_VALUE', 'the fast path is off')
