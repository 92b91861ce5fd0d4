import type { Connection } from '@cipherlog/client'
import { testWorld } from '@cipherlog/client/test-world'
import { expect, test } from 'vitest'
import { listGroups } from './groups.ts'

test('the list of groups does not take the leader from a node that has left the group', async () => {
  const { operator, testLog, connect } = await testWorld()
  await operator.enableGroups()
  let isStale = false
  const staleOnce = (connection: Connection): Connection => ({
    ...connection,
    inGroup: (group) => staleOnce(connection.inGroup(group)),
    async status() {
      const status = await connection.status()
      if (!isStale || status.generation === 0) return status
      isStale = false
      return { ...status, peerId: 'ee'.repeat(16), leaderId: 'dd'.repeat(16) }
    },
  })
  const log = await connect({ dial: (...dialed) => staleOnce(testLog.dial(...dialed)) })
  const { leaderId, members } = (await listGroups(log))[1]!
  expect(members).toContain(leaderId)
  isStale = true
  expect((await listGroups(log))[1]).toMatchObject({ leaderId })
  expect(isStale, 'the stale answer was given').toBe(false)
  await log.close()
})
