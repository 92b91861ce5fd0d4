import { execFile, spawnSync } from 'node:child_process'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { byForm } from '@cipherlog/testkit/long-form'
import { needs, testUnless } from '@cipherlog/testkit/skipping'
import { seed } from '@cipherlog/testkit/seed'
import { expect, onTestFinished } from 'vitest'
import type { Counts } from './fuzz-values.ts'

const run = promisify(execFile)
const keys = byForm(4, 2000)
const rounds = byForm(300, 5000)
const sources = join(import.meta.dirname, '../../../../packages/crypto/native')
const hasTools = spawnSync('gcc', ['-E', '-'], { input: '#include <openssl/sha.h>' }).status === 0
const test = testUnless(needs("gcc and OpenSSL's headers", hasTools && process.platform === 'linux'))

/** The search for leaks fails in containers that forbid ptrace. */
const sanitizerOptions = { ASAN_OPTIONS: 'detect_leaks=0' }

async function temporaryFile(name: string): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-fuzz-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  return join(folder, name)
}

/** Compiles with AddressSanitizer and UndefinedBehaviorSanitizer, whose first report ends the process. */
async function build(name: string, ...input: readonly string[]): Promise<string> {
  const binary = await temporaryFile(name)
  const checks = ['-Wall', '-Wextra', '-Werror', '-fsanitize=address,undefined', '-fno-sanitize-recover=all']
  await run('gcc', ['-std=c11', byForm('-O0', '-O2'), '-g', ...checks, '-o', binary, ...input])
  return binary
}

/** Builds `source` as an addon, and fuzzes it in a Node of its own, which must load the sanitizer before anything else. */
async function fuzzValues(source: string): Promise<Counts> {
  const headers = join(dirname(process.execPath), '../include/node')
  const includes = ['-I', headers, '-include', join(import.meta.dirname, 'checked-openssl.h')]
  const addon = await build('seal-values.node', '-fPIC', '-shared', '-DSOURCE_SHA256=""', ...includes, source)
  const sanitizer = (await run('gcc', ['-print-file-name=libasan.so'])).stdout.trim()
  // The twin must use none of the committed binaries.
  const env = { ...sanitizerOptions, LD_PRELOAD: sanitizer, CIPHERLOG_NATIVE: 'off' }
  const program = join(import.meta.dirname, 'fuzz-values.ts')
  const { stdout } = await run(process.execPath, [program, addon, String(seed), String(rounds)], { env })
  return JSON.parse(stdout) as Counts
}

test(`the tables agree with OpenSSL under sanitizers, for ${keys} keys (CIPHERLOG_SEED=${seed})`, async () => {
  const program = await build('fuzz-tables', join(sources, 'fuzz-tables.c'), '-lcrypto')
  const { stdout } = await run(program, [String(seed), String(keys)], { env: sanitizerOptions })
  const [accepted, refused] = stdout.match(/\d+/g)!.map(Number)
  expect(accepted! + refused!).toBe(64 * keys)
  expect(refused).toBeGreaterThan(16 * keys)
}, 600_000)

test(`seal-values.c agrees with its twin under sanitizers, for ${rounds} bundles (CIPHERLOG_SEED=${seed})`, async () => {
  const counts = await fuzzValues(join(sources, 'seal-values.c'))
  expect(counts.sealed + counts.notSealed).toBe(2 * rounds)
  for (const [outcome, count] of Object.entries(counts)) expect(count, outcome).toBeGreaterThan(rounds / 4)
}, 600_000)

/** The first two faults change no byte of a result, so only a sanitizer can find them. */
const faults: readonly (readonly [fault: string, right: string, wrong: string, report: RegExp])[] = [
  [
    'reads one byte behind a key',
    'i < KEY; i++) block[i] ^= key[i];',
    'i <= KEY; i++) block[i] ^= *(const volatile uint8_t *)&key[i] * (i < KEY);',
    /AddressSanitizer: heap-buffer-overflow/,
  ],
  [
    'has OpenSSL wipe one byte too many',
    'OPENSSL_cleanse(text, array[TEXT].length)',
    'OPENSSL_cleanse(text, array[TEXT].length + 1)',
    /AddressSanitizer: heap-buffer-overflow/,
  ],
  [
    'compares one byte too few of a commitment',
    'text_bytes + TAG, COMMITMENT) == 0',
    'text_bytes + TAG, COMMITMENT - 1) == 0',
    /openValue\(\) differs from its twin/,
  ],
]

for (const [fault, right, wrong, report] of faults) {
  test(`the fuzzer finds a copy of seal-values.c that ${fault} (CIPHERLOG_SEED=${seed})`, async () => {
    const parts = (await readFile(join(sources, 'seal-values.c'), 'utf8')).split(right)
    expect(parts).toHaveLength(2)
    const copy = await temporaryFile('seal-values.c')
    await writeFile(copy, parts.join(wrong))
    await expect(fuzzValues(copy)).rejects.toThrow(report)
  }, 600_000)
}
