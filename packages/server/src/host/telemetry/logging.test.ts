import { mkdir, mkdtemp, readFile, rename, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CipherlogError } from '@cipherlog/core'
import { describe, expect, it } from 'vitest'
import { createLogger, type LogLevel } from './logging.ts'

function capture(level: LogLevel, pretty = false) {
  const lines: string[] = []
  const logger = createLogger({ level, pretty, destination: { write: (line) => void lines.push(line) } })
  return { logger, lines }
}

describe('createLogger()', () => {
  it('prints one JSON object a line, with level, time, sentence and fields', () => {
    const { logger, lines } = capture('info')
    logger.info({ term: 3, leaderId: 'ab' }, 'Leader elected.')
    const { time, ...rest } = JSON.parse(lines[0]!) as Record<string, unknown>
    expect(rest).toEqual({ level: 'info', term: 3, leaderId: 'ab', msg: 'Leader elected.' })
    expect(time).toMatch(/^\d{4}-\d\d-\d\dT.*Z$/)
    expect(lines[0]!.endsWith('\n')).toBe(true)
  })

  it('never prints a byte string, even if it is nested or in an error', () => {
    const secret = new Uint8Array(32).fill(0xab)
    const error = new CipherlogError('ERR_X', 'Broken.', {
      details: { key: secret, ids: [secret] },
      cause: new CipherlogError('ERR_Y', 'Below.', { details: { buffer: Buffer.from(secret) } }),
    })
    const { logger, lines } = capture('debug')
    logger.error({ error, err: error, body: secret, nested: { deep: [{ seed: secret }], raw: secret.buffer } }, 'No.')
    // The milliseconds of the time can be 171 too.
    expect(lines[0]!.replace(/"time":"[^"]*"/, '')).not.toMatch(/171|abab|q6ur/i)
    const line = JSON.parse(lines[0]!) as { error: { code: string; details: unknown; cause: { code: string } } }
    expect(line.error).toMatchObject({
      code: 'ERR_X',
      message: 'Broken.',
      details: { key: '<32 bytes>', ids: ['<32 bytes>'] },
      cause: { code: 'ERR_Y', details: { buffer: '<32 bytes>' } },
    })
  })

  it('keeps writing to the open file if a new one cannot be opened', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'cipherlog-logging-'))
    const [before, moved] = [join(folder, 'logs'), join(folder, 'moved')]
    try {
      await mkdir(before)
      const logger = createLogger({ level: 'info', pretty: false, file: join(before, 'node.log') })
      await rename(before, moved)
      logger.reopen?.()
      logger.info({}, 'after it')
      const lines = (await readFile(join(moved, 'node.log'), 'utf8')).split('\n')
      expect(lines[0]).toContain('ENOENT')
      expect(lines[1]).toContain('after it')
    } finally {
      await rm(folder, { recursive: true })
    }
  })

  it('prints nothing below its level, which can be changed', () => {
    const { logger, lines } = capture('warn')
    logger.info({}, 'one')
    logger.setLevel('debug')
    logger.debug({}, 'two')
    logger.setLevel('silent')
    logger.error({}, 'three')
    expect(lines.map((line) => (JSON.parse(line) as { msg: string }).msg)).toEqual(['two'])
  })

  it('prints text for people when asked', () => {
    const { logger, lines } = capture('info', true)
    logger.warn({ peer: 'ab', count: 2, deep: { a: 1 } }, 'Peer lost.')
    expect(lines[0]).toMatch(/^\d\d:\d\d:\d\d\.\d{3} warn {2}Peer lost\. peer=ab count=2 deep=\{"a":1\}\n$/)
  })
})
