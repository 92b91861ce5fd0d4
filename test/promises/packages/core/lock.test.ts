import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { utimesSync } from 'node:fs'
import { mkdtemp, readdir, readFile, rm, stat, utimes, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Worker } from 'node:worker_threads'
import { systemClock, type TimedClock } from '@cipherlog/core'
import { needsLinux, needsUnix, testUnless } from '@cipherlog/testkit/skipping'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { createKeyringFile } from '../../../../packages/client/src/node/keyring-file.ts'
import { withLock } from '../../../../packages/core/src/node/lock.ts'

let directory: string
beforeAll(async () => (directory = await mkdtemp(join(tmpdir(), 'cipherlog-lock-'))))
afterAll(() => rm(directory, { recursive: true }))

/** Each wait ends at once, and moves the time. */
function skippingClock(onWait?: (now: number) => void): TimedClock {
  let now = 0
  return {
    now: () => now,
    monotonic: () => now,
    after: (ms, run) => ((now += ms), onWait?.(now), systemClock.after(0, run)),
  }
}

/** @returns how long the caller has waited for the lock on such a clock, or the code of its error. */
const waitFor = (path: string, clock = skippingClock()) =>
  withLock(path, async () => clock.monotonic(), clock).catch((error: { code: string }) => error.code)

/** A program that takes the lock, prints a line, and keeps the lock. */
const holding = (path: string): string => `
  import('${import.meta.resolve('../../../../packages/core/src/node/lock.ts')}').then(({ withLock }) =>
    withLock('${path}', () => new Promise(() => (console.log('held'), setInterval(() => {}, 1000)))))`

/** Writes the lock of a process in another container. */
async function lockFromOutside(path: string, pid: number): Promise<void> {
  await writeFile(path, `${pid}\n`)
  await writeFile(`${path}.holder`, `${pid}\n0,other,pid:[1],boot ${pid}/task/${pid} 7\n00\n`)
}

test('withLock() admits one holder at a time, and leaves no file behind', async () => {
  const path = join(directory, 'a')
  let [inside, most] = [0, 0]
  await Promise.all(
    Array.from({ length: 5 }, () =>
      withLock(path, async () => {
        most = Math.max(most, ++inside)
        await sleep(5)
        inside--
      }),
    ),
  )
  expect(most).toBe(1)
  expect(await readdir(directory)).toEqual([])
})

test('withLock() releases the lock when the action throws', async () => {
  const path = join(directory, 'b')
  await expect(withLock(path, () => Promise.reject(new Error('inside')))).rejects.toThrow('inside')
  expect(await withLock(path, () => Promise.resolve('again'))).toBe('again')
})

testUnless(needsUnix('the signals'))(
  'a process keeps its lock while it is paused, and loses it as soon as it is killed',
  async () => {
    const path = join(directory, 'c')
    const child = spawn(process.execPath, ['-e', holding(path)])
    onTestFinished(() => void child.kill('SIGKILL'))
    await once(child.stdout, 'data')
    // 0.2.0 respects only this content.
    expect(await readFile(path, 'utf8')).toBe(`${child.pid}\n`)
    child.kill('SIGSTOP')
    expect(await waitFor(path)).toBe('ERR_LOCKED')
    child.kill('SIGKILL')
    await once(child, 'exit')
    expect(await waitFor(path)).toBe(0)
  },
)

testUnless(needsLinux)('two worker threads take turns, also if one is terminated', async () => {
  const path = join(directory, 'i')
  const start = () => {
    const worker = new Worker(holding(path), { eval: true, stdout: true, execArgv: [] })
    onTestFinished(async () => void (await worker.terminate()))
    return { worker, holds: once(worker.stdout, 'data') }
  }
  const first = start()
  await first.holds
  const second = start()
  expect(await Promise.race([second.holds, waitFor(path)])).toBe('ERR_LOCKED')
  await first.worker.terminate()
  await second.holds
  await second.worker.terminate()
  expect(await waitFor(path)).toBeTypeOf('number')
})

const { pid: endedPid } = spawnSync(process.execPath, ['--version'])

test.for([
  ['of this process', process.pid],
  ['of another process', process.ppid],
  ['that is unused here', endedPid],
] as const)(
  'a lock from another container, with an id %s, lasts ten seconds after its last renewal',
  async ([, pid]) => {
    const path = join(directory, 'g')
    await lockFromOutside(path, pid)
    // The holder's clock is decades behind.
    const clock = skippingClock((now) => now <= 15_000 && now % 5_000 === 0 && utimesSync(path, now, now))
    expect(await waitFor(path, clock)).toBe(25_000)
  },
)

test('a holder renews its lock', async () => {
  const path = join(directory, 'j')
  await withLock(path, async () => {
    await utimes(path, 0, 0)
    await expect.poll(async () => (await stat(path)).mtimeMs).toBeGreaterThan(0)
  })
})

test.for([
  ['0.2.0, whose process runs', `${process.ppid}\n`, 'ERR_LOCKED'],
  ['0.2.0, whose process has exited', `${endedPid}\n`, 10_000],
  ['0.2.0, with the id of this process', `${process.pid}\n`, 10_000],
  ['a full disk', '', 10_000],
] as const)('a lock without a holder file lasts only while its process runs: %s', async ([, content, outcome]) => {
  const path = join(directory, 'd')
  await writeFile(path, content)
  expect(await waitFor(path)).toBe(outcome)
  await rm(path, { force: true })
})

test('a holder that has lost its lock neither saves the keyring nor removes the new lock', async () => {
  const folder = await mkdtemp(join(directory, 'h'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const path = join(folder, 'keys')
  const keyring = await createKeyringFile(path, { passphrase: 'correct horse', logN: 14 })
  const before = await readFile(path)
  const rotation = keyring.exclusively('rotate', async () => {
    await lockFromOutside(`${path}.rotate.lock`, process.pid)
    await keyring.save()
  })
  await expect(rotation).rejects.toMatchObject({ code: 'ERR_LOCKED' })
  expect(await readFile(path)).toEqual(before)
  expect(await readdir(folder)).toEqual(['keys', 'keys.rotate.lock', 'keys.rotate.lock.holder'])
})

test('withLock() admits one holder at a time, even if several callers take over a stale lock', async () => {
  const path = join(directory, 'e')
  spawnSync(process.execPath, ['-e', holding(path).replace("console.log('held')", 'process.exit()')])
  const [pid, holder] = [await readFile(path), await readFile(`${path}.holder`)]
  let [inside, most] = [0, 0]
  const action = async () => {
    most = Math.max(most, ++inside)
    await sleep(1)
    inside--
  }
  for (let round = 0; round < 25; round++) {
    await writeFile(path, pid)
    await writeFile(`${path}.holder`, holder)
    await Promise.all([1, 2, 3, 4, 5].map(() => withLock(path, action)))
  }
  expect(most).toBe(1)
  expect(await readdir(directory)).toEqual([])
})

testUnless(needsUnix('the limits'))('withLock() removes the lock file if writing it fails', () => {
  // A limit on file sizes stands for a full disk. Its signal would end the process.
  const program = `
    import { existsSync } from 'node:fs'
    import { withLock } from '${import.meta.resolve('../../../../packages/core/src/node/lock.ts')}'
    process.on('SIGXFSZ', () => {})
    const path = '${join(directory, 'f')}'
    const error = await withLock(path, () => {}).catch((error) => error)
    console.log(error.code, existsSync(path))`
  const { stdout, stderr } = spawnSync(
    'sh',
    ['-c', 'ulimit -f 0; exec "$0" "$@"', process.execPath, '--input-type=module', '-e', program],
    { encoding: 'utf8' },
  )
  expect([stdout, stderr]).toEqual(['EFBIG false\n', ''])
})
