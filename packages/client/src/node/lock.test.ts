import { spawnSync } from 'node:child_process'
import { mkdtemp, readdir, readFile, rm, utimes, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { withLock } from './lock.ts'

let directory: string
beforeAll(async () => (directory = await mkdtemp(join(tmpdir(), 'cipherlog-lock-'))))
afterAll(() => rm(directory, { recursive: true }))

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

test('withLock() takes over the lock of a process that has exited', async () => {
  const path = join(directory, 'c')
  await writeFile(path, `${spawnSync('true').pid}\n`)
  expect(await withLock(path, () => Promise.resolve('mine'))).toBe('mine')
})

test('withLock() takes over the lock of an earlier process with the same pid, as in a container', async () => {
  const path = join(directory, 'g')
  await writeFile(path, `${process.pid}\n`)
  expect(await withLock(path, () => Promise.resolve('mine'))).toBe('mine')
})

test('withLock() does not remove the lock of another process on release', async () => {
  const path = join(directory, 'h')
  await withLock(path, () => writeFile(path, `${process.ppid}\n`))
  expect(await readFile(path, 'utf8')).toBe(`${process.ppid}\n`)
  await rm(path)
})

test('withLock() takes over an empty lock file left by a full disk, once it is too old to be in use', async () => {
  const path = join(directory, 'd')
  await writeFile(path, '')
  const writtenIn = (ms: number) => utimes(path, new Date(), new Date(Date.now() + ms))
  await writtenIn(3_600_000)
  const taken = withLock(path, () => Promise.resolve('mine'))
  expect(await Promise.race([taken, sleep(100, 'waits')])).toBe('waits')
  await writtenIn(-2_000)
  expect(await taken).toBe('mine')
})

test('withLock() admits one holder at a time, even if several callers take over a stale lock', async () => {
  const path = join(directory, 'e')
  const { pid } = spawnSync('true')
  let [inside, most] = [0, 0]
  const action = async () => {
    most = Math.max(most, ++inside)
    await sleep(1)
    inside--
  }
  for (let round = 0; round < 25; round++) {
    await writeFile(path, `${pid}\n`)
    await Promise.all([1, 2, 3, 4, 5].map(() => withLock(path, action)))
  }
  expect(most).toBe(1)
  expect(await readdir(directory)).toEqual([])
})

test('withLock() removes the lock file if writing it fails', () => {
  // A limit on file sizes stands for a full disk. Its signal would end the process.
  const program = `
    import { existsSync } from 'node:fs'
    import { withLock } from '${new URL('lock.ts', import.meta.url).href}'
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
