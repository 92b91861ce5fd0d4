import { groupHeader } from '@cipherlog/api'
import { utf8 } from '@cipherlog/core'
import { afterEach, describe, expect, test } from 'vitest'
import type { NodeApi } from '../../node-api.ts'
import { routeToGroup, witnessedNode } from './route-group.ts'
import { closeAll, codeOf, PlainNode, start } from './http.fixture.ts'

afterEach(closeAll)

const group = 'ab'.repeat(16)

describe('the log that a request is about', () => {
  test('is the root log unless a header names a group', () => {
    const [root, other] = [new PlainNode(), new PlainNode()]
    const nodeOfGroup = (name: string) => (name === group ? other : undefined)
    expect(routeToGroup(undefined, root, nodeOfGroup)).toBe(root)
    expect(routeToGroup(group, root, nodeOfGroup)).toBe(other)
    expect(() => routeToGroup('cd'.repeat(16), root, nodeOfGroup)).toThrow(/takes no part/)
    for (const name of ['', 'ab', group.toUpperCase(), `${group},${group}`]) {
      expect(() => routeToGroup(name, root, nodeOfGroup)).toThrow(/32 lower-case hex digits/)
    }
  })

  test('is always the one that the header names', async () => {
    const { client } = await start()
    const headers = { [groupHeader]: group }
    expect(await codeOf(client.getLeaf({ leaf: 4n }, { headers }))).toBe('ERR_UNAVAILABLE')
    expect(await codeOf(client.getLeaf({ leaf: 4n }))).toBe('no error')
    const proposal = { kind: 3, signed: utf8('abc'), body: utf8('de') }
    expect(await codeOf(client.propose(proposal, { headers }))).toBe('ERR_UNAVAILABLE')
  })
})

test('the wrapper for witnessed answers passes on the current key event number of the log', () => {
  const log = { followed: 3 }
  const facade = {
    get followed() {
      return log.followed
    },
  }
  const node = witnessedNode(facade as NodeApi)
  log.followed = 4
  expect(node.followed).toBe(4)
})

test('a replica lists its groups, or reports that it cannot run groups', async () => {
  const { client, node } = await start()
  expect(await codeOf(client.getGroups({}))).toBe('ERR_UNIMPLEMENTED')
  expect(await codeOf(client.getSession({ client: new Uint8Array(16), ended: new Uint8Array(16) }))).toBe(
    'ERR_UNIMPLEMENTED',
  )
  const answer = {
    checkpoint: 'note\n',
    lastLeaf: utf8('l'),
    proof: [utf8('p')],
    entries: [utf8('e')],
    nodes: [{ peerId: 'cd'.repeat(16), apiAddress: 'https://10.0.0.4:7443' }],
  }
  Object.assign(node, { groups: () => Promise.resolve(answer) })
  expect(await client.getGroups({})).toMatchObject(answer)
  Object.assign(node, { groups: (entryProofs: Uint8Array[]) => Promise.resolve({ ...answer, entryProofs }) })
  const routingKeys = Array.from({ length: 16 }, (_, i) => utf8(`key ${i}`))
  expect(await client.getGroups({ routingKeys })).toMatchObject({ entryProofs: routingKeys })
  expect(await codeOf(client.getGroups({ routingKeys: [...routingKeys, utf8('more')] }))).toBe('ERR_REQUEST_INVALID')
  expect(await codeOf(client.getSession({ client: new Uint8Array(16), ended: new Uint8Array(9) }))).toBe(
    'ERR_REQUEST_INVALID',
  )
})
