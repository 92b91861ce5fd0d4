import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, vi } from 'vitest'
import { needsUnix, testUnless } from '@cipherlog/testkit/skipping'
import { createLogger } from './telemetry/logging.ts'
import { tellServiceManager } from './service-manager.ts'

const test = testUnless(needsUnix('the shell'))

const logger = createLogger({ level: 'silent', pretty: false })
let folder: string
beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-notify-'))
  vi.stubEnv('PATH', `${folder}:/bin:/usr/bin`)
})
afterEach(async () => {
  vi.unstubAllEnvs()
  vi.restoreAllMocks()
  await rm(folder, { recursive: true })
})

test('the systemd notifier receives the state and the socket', async () => {
  await writeFile(join(folder, 'systemd-notify'), `#!/bin/sh\necho "$NOTIFY_SOCKET $*" >> ${folder}/told\n`, {
    mode: 0o755,
  })
  vi.stubEnv('NOTIFY_SOCKET', '/run/of-the-test')
  await tellServiceManager('READY=1', logger)
  await tellServiceManager('STOPPING=1', logger)
  vi.stubEnv('NOTIFY_SOCKET', undefined)
  await tellServiceManager('READY=1', logger)
  expect(await readFile(join(folder, 'told'), 'utf8')).toBe('/run/of-the-test READY=1\n/run/of-the-test STOPPING=1\n')
})

test('a message that cannot be sent is an error in the log, and the node continues', async () => {
  await writeFile(join(folder, 'systemd-notify'), '#!/bin/sh\nexit 1\n', { mode: 0o755 })
  vi.stubEnv('NOTIFY_SOCKET', '/run/of-the-test')
  const error = vi.spyOn(logger, 'error')
  await tellServiceManager('READY=1', logger)
  expect(error.mock.calls.map(([fields]) => fields)).toMatchObject([{ state: 'READY=1' }])
})
