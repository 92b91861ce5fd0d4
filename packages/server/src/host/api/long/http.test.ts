/** The memory that the API keeps for a large request. */
import { queryObjects } from 'node:v8'
import { create, toBinary } from '@bufbuild/protobuf'
import { ProposeRequestSchema } from '@cipherlog/api'
import { utf8 } from '@cipherlog/core'
import { eventually } from '@cipherlog/testkit/eventually'
import { afterEach, describe, expect, it } from 'vitest'
import { closeAll, service, start } from '../http.fixture.ts'

afterEach(closeAll)

describe('API server', () => {
  it('discards unknown fields', async () => {
    const { http, node } = await start()
    // Each field that is kept has its bytes. They are counted, since others may free memory meanwhile.
    const arrays = () => queryObjects(Uint8Array, { format: 'count' })
    const fields = Buffer.alloc(2_000_000, Buffer.from([0x78, 1]))
    const known = ProposeRequestSchema
    const hanging = toBinary(known, create(known, { kind: 3, signed: utf8('hang') }))
    const before = arrays()
    const headers = { 'content-type': 'application/proto' }
    const answered = http(`${service}/Propose`, { method: 'POST', headers, body: Buffer.concat([hanging, fields]) })
    await eventually(() => expect(node.hanging).toHaveLength(1))
    expect(arrays() - before).toBeLessThan(1_000)
    node.hanging[0]!({ applied: utf8('done'), duplicate: false })
    expect((await answered).status).toBe(200)
  })
})
