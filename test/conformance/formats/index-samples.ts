/** Samples of field indexes. */
import { utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import * as format from '@cipherlog/format'
import { indexDefinitions, indexEntry, indexHashInput, setIndexes } from '@cipherlog/format/indexes'
import { caseOf, sample, type Sample } from './sample.ts'

const bytesOf = (text: string, length: number) => sha256(utf8(text)).slice(0, length)
const change = { namespace: 'cars', replaces: 7, definitions: bytesOf('definitions', 16) }
const plate = {
  id: bytesOf('id', 8),
  name: 'plate',
  fields: ['plate'],
  unique: true,
  ignoreCase: false,
  key: bytesOf('key', 32),
}

export const indexSamples: readonly Sample[] = [
  sample(setIndexes, change),
  caseOf(format.keyOperation, { type: 'setIndexes', ...change }),
  sample(format.commandArguments, { condition: {}, indexes: 8 }, 'indexed write'),
  sample(indexDefinitions, {
    version: 1,
    indexes: [{ ...plate, scan: { since: 8, records: 256, indexed: 250, cursor: '00ff' } }],
  }),
  sample(indexEntry, { index: plate.id, record: bytesOf('record', 16), key: utf8('car-1') }),
  sample(indexHashInput, ['', ['sAB-123']]),
]
