/** For the SDK: the generated code reads and writes the messages of both streams. */
import { create, fromBinary, toBinary, type DescMessage, type MessageInitShape } from '@bufbuild/protobuf'
import type * as fast from '@cipherlog/api'
import { envelope } from '../../../packages/api/src/envelopes.ts'
import * as schemas from '../../../packages/api/src/gen/cipherlog/v1/cipherlog_pb.ts'

export * from '@cipherlog/api'

/** `fields` may have read-only arrays and undefined members, which `create` accepts but its type does not. */
function written<Schema extends DescMessage>(schema: Schema, fields: object): Uint8Array {
  return envelope(0, toBinary(schema, create(schema, fields as MessageInitShape<Schema>)))
}

export const writeProposeRequest: typeof fast.writeProposeRequest = (request) =>
  written(schemas.ProposeRequestSchema, request)

export const readProposeResponse: typeof fast.readProposeResponse = (bytes) =>
  fromBinary(schemas.ProposeResponseSchema, bytes)

export const writeValuesRequest: typeof fast.writeValuesRequest = (tag, { query, list, leaves, reader, ...rest }) => {
  const signed = reader && { ...reader, time: BigInt(reader.time) }
  return written(schemas.GetValuesStreamRequestSchema, {
    ...rest,
    tag,
    query: query && { ...query, reader: signed },
    list: list && { ...list, reader: signed },
    confirmLeaves: leaves && { leaves },
  })
}

export const readValuesResponse: typeof fast.readValuesResponse = (bytes) =>
  fromBinary(schemas.GetValuesStreamResponseSchema, bytes)
