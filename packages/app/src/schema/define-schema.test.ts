import { expect, test } from 'vitest'
import { defineSchema } from './define-schema.ts'

test.each([
  [{ kep: '1d' }, {}, /namespaces.a: .*kep/],
  [{ keep: 'a month' }, {}, /keep must be/],
  [{ machine: 'constructor' }, {}, /machine must be/],
  [{ machine: 'vector' }, {}, /maxAbs/],
  [{ value: {} }, {}, /Standard Schema/],
  [{ readPolicy: 'private' }, {}, /public or granted/],
  [{ ordered: true, partitioned: true }, {}, /no partitions/],
  [{ columns: { Name: 'text' } }, {}, /built-in column name/],
  [{ columns: { n: 'integer' }, search: ['n'] }, {}, /must be text/],
  [{ indexes: ['email'] }, {}, /plain object/],
  [{ indexes: { email: { fields: ['email'], uniqe: true } } }, {}, /indexes.email: .*uniqe/],
  [{ indexes: { email: { fields: [] } } }, {}, /1 to 8 fields/],
  [{ machine: 'files' }, { api: { write: ['*'] } }, /add a to read/],
  [{}, { '../api': {} }, /name of a client/],
  [{}, { api: { read: 'a' } }, /an array/],
  [{}, { api: { read: ['a*'] } }, /clients.api/],
  [{}, { api: { grants: [{ namespaces: 'a', operations: ['put'], until: 1 }] } }, /until/],
])('defineSchema() refuses the namespace %j with the clients %j', (options, clients, message) => {
  expect(() => defineSchema({ namespaces: { a: { machine: 'kv', ...options } }, clients } as never)).toThrow(message)
})
