import { execFile, spawnSync } from 'node:child_process'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { byForm } from '@cipherlog/testkit/long-form'
import { needs, testUnless } from '@cipherlog/testkit/skipping'
import { seed } from '@cipherlog/testkit/seed'
import { expect } from 'vitest'

const run = promisify(execFile)
const keys = byForm(4, 2000)
const hasTools = spawnSync('gcc', ['-E', '-'], { input: '#include <openssl/sha.h>' }).status === 0

testUnless(needs("gcc and OpenSSL's headers", hasTools && process.platform === 'linux'))(
  `the tables agree with OpenSSL under sanitizers, for ${keys} keys (CIPHERLOG_SEED=${seed})`,
  async ({ onTestFinished }) => {
    const folder = await mkdtemp(join(tmpdir(), 'cipherlog-fuzz-'))
    onTestFinished(() => rm(folder, { recursive: true }))
    const program = join(folder, 'fuzz-tables')
    await run('gcc', [
      '-std=c11',
      byForm('-O0', '-O2'),
      '-Wall',
      '-Wextra',
      '-Werror',
      '-fsanitize=address,undefined',
      '-fno-sanitize-recover=all',
      '-o',
      program,
      join(import.meta.dirname, '../../../../packages/crypto/native/fuzz-tables.c'),
      '-lcrypto',
    ])
    // The code under test allocates nothing, and the search for leaks fails in containers that forbid ptrace.
    const { stdout } = await run(program, [String(seed), String(keys)], { env: { ASAN_OPTIONS: 'detect_leaks=0' } })
    const [accepted, refused] = stdout.match(/\d+/g)!.map(Number)
    expect(accepted! + refused!).toBe(64 * keys)
    expect(refused).toBeGreaterThan(16 * keys)
  },
  600_000,
)
