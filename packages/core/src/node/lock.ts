/**
 * Lets one thread at a time write a file, such as a client's keyring or memory. Two at once would each lose the other's changes.
 *
 * The lock file holds only a process id, and a second file beside it names the holder's thread. Programs of 0.6.0 may share the
 * file, and lock it in this form. If the host can tell whether that thread runs, its answer decides. Otherwise, as between containers, the lock
 * is a lease: the holder renews the file's time, and loses the lock when it stops doing so.
 */
import { readFileSync, rmSync, statSync, utimesSync, writeFileSync } from 'node:fs'
import { toHex } from '../bytes.ts'
import { sleep, systemClock, systemRandom, type TimedClock } from '../environment.ts'
import { CipherlogError } from '../errors.ts'
import { hasEnded, pidIn, threadName, threadState } from './processes.ts'

/** Longer than a command takes, and short enough to notice one that hangs. */
const waitMsMax = 60_000
const pollMs = 20
const renewalMs = 1_000
const leaseMs = 10_000

/** The holder files of locks that this thread failed to remove. It still runs, so only it knows that they are free. */
const leftBehind = new Set<string>()

/** A lock as a waiting thread finds it. */
interface FoundLock {
  readonly pid: number | undefined
  /** The content of the holder file. Undefined if the file is missing, as while it is being written or removed. */
  readonly holder: string | undefined
  /** Changes with each renewal, and with each new holder. */
  readonly version: string
}

/**
 * Runs `action` while it holds the lock at `path`.
 * @param action - calls `requireHeld` right before it replaces what the lock guards. That throws `ERR_LOCKED` if the thread was
 *   paused for so long that it has lost its lease.
 * @throws CipherlogError `ERR_LOCKED` if another thread holds it for a minute
 */
export async function withLock<T>(
  path: string,
  action: (requireHeld: () => void) => Promise<T>,
  clock: TimedClock = systemClock,
): Promise<T> {
  const holder = `${process.pid}\n${threadName()}\n${toHex(systemRandom.bytes(8))}\n`
  await acquire(path, holder, clock)
  const isHeld = (): boolean => find(path)?.holder === holder
  const requireHeld = (): void => {
    if (!isHeld()) {
      const message = `The lock ${path} was removed, or another command took it over while this one was paused; run this one again.`
      throw new CipherlogError('ERR_LOCKED', message)
    }
    utimesSync(path, new Date(), new Date())
  }
  const renewals = setInterval(() => {
    try {
      requireHeld()
    } catch {
      // The action gets the error from its own call, before it changes anything.
    }
  }, renewalMs).unref()
  try {
    return await action(requireHeld)
  } finally {
    clearInterval(renewals)
    leftBehind.add(holder)
    if (isHeld()) remove(path)
    leftBehind.delete(holder)
  }
}

async function acquire(path: string, holder: string, clock: TimedClock): Promise<void> {
  const deadline = clock.monotonic() + waitMsMax
  let found: FoundLock | undefined
  // The clocks of two hosts differ, and a machine may sleep, so a lease is measured in this thread's own waits.
  let unchangedMs = 0
  while (!create(path, holder)) {
    const before = found
    found = find(path)
    if (found?.version !== before?.version) unchangedMs = 0
    if (found !== undefined && isAbandoned(found, unchangedMs)) await removeAbandoned(path, found, clock)
    else if (clock.monotonic() > deadline) throw locked(path, found?.pid)
    else await sleep(clock, pollMs)
    unchangedMs += pollMs
  }
}

/** Synchronous, so that the lock is without a holder only while it is being written. */
function create(path: string, holder: string): boolean {
  try {
    writeFileSync(path, `${process.pid}\n`, { flag: 'wx', mode: 0o600 })
    writeFileSync(holderFile(path), holder, { mode: 0o600 })
    return true
  } catch (error) {
    const { code, syscall, path: failed } = error as NodeJS.ErrnoException
    if (code === 'EEXIST') return false
    // A full disk leaves an empty file. But if the lock could not even be opened, it may be that of another thread.
    if (syscall !== 'open' || failed === holderFile(path)) remove(path)
    throw error
  }
}

/** In this order, so that the holder file of the next holder stays. */
function remove(path: string): void {
  rmSync(holderFile(path), { force: true })
  rmSync(path, { force: true })
}

/**
 * Locks are removed one at a time and after a second check. Otherwise another command that has just taken the lock over
 * could lose it.
 */
function removeAbandoned(path: string, { version }: FoundLock, clock: TimedClock): Promise<void> {
  const removeIfSame = async (): Promise<void> => {
    if (find(path)?.version === version) remove(path)
  }
  return withLock(`${path}.abandoned`, removeIfSame, clock)
}

function isAbandoned({ pid, holder }: FoundLock, unchangedMs: number): boolean {
  const hasExpired = unchangedMs >= leaseMs
  // The holder may be paused between writing the two files, so its lock holds while a process has its id.
  if (holder === undefined) return hasExpired && (pid === undefined || pid === process.pid || hasEnded(pid))
  const state = leftBehind.has(holder) ? 'ended' : threadState(holder.split('\n')[1]!)
  return state === 'unknown' ? hasExpired : state === 'ended'
}

function find(path: string): FoundLock | undefined {
  const [content, named] = [read(path), read(holderFile(path))]
  const stat = statSync(path, { throwIfNoEntry: false })
  if (content === undefined || stat === undefined) return undefined
  const pid = pidIn(content)
  // A holder file that names another process is left over from an earlier lock.
  const holder = pid !== undefined && named?.startsWith(content) === true ? named : undefined
  return { pid, holder, version: `${stat.ino} ${stat.mtimeMs} ${content} ${named}` }
}

function read(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8')
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    throw error
  }
}

const holderFile = (path: string): string => `${path}.holder`

function locked(path: string, pid: number | undefined): CipherlogError {
  const who = pid === undefined ? 'Another command' : `Another command (process ${pid})`
  const message = `${who} has been using ${path} for a minute; let it finish or end it. If no command runs, remove that file.`
  return new CipherlogError('ERR_LOCKED', message, { details: pid === undefined ? {} : { pid } })
}
