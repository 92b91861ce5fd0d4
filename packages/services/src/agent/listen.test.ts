import { createServer } from 'node:net'
import { imitatePlatform } from '@cipherlog/testkit/skipping'
import { expect, test } from 'vitest'
import { listenOnSocket } from './listen.ts'

test('on Windows, the agent names --port instead of listening on a Unix socket', async () => {
  imitatePlatform('win32')
  await expect(listenOnSocket(createServer(), 'agent.sock')).rejects.toThrow('--port')
})
