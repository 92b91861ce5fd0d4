/**
 * Lets one process at a time write a file, such as a client's keyring or memory. Two at once would each lose the other's changes.
 * A lock file names its holder. The lock of a process that has ended is taken over.
 */
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { readFile, rm, stat } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { CipherlogError } from '@cipherlog/core'

/** Longer than a command takes, and short enough to notice one that hangs. */
const waitMsMax = 60_000
/** A lock that has no holder after this time was left by a crash or a full disk. */
const writeMsMax = 1_000
/**
 * Locks of this process. A lock with its process id that is not among them is older, because containers use the same
 * ids again.
 */
const held = new Set<string>()

/**
 * Runs `action` while it holds the lock at `path`.
 * @throws CipherlogError `ERR_LOCKED` if another process holds it for a minute
 */
export async function withLock<T>(path: string, action: () => Promise<T>): Promise<T> {
  const deadline = performance.now() + waitMsMax
  while (!acquire(path)) {
    if (await isAbandoned(path)) await removeAbandoned(path)
    else if (performance.now() > deadline) throw await locked(path)
    else await sleep(20)
  }
  try {
    return await action()
  } finally {
    letGo(path)
  }
}

/** Synchronous, so that no other action of this process finds the lock without its entry in `held`. */
function letGo(path: string): void {
  held.delete(path)
  try {
    // If this command was paused for long while it wrote the lock, another one may have taken it over. That lock stays.
    if (pidIn(readFileSync(path, 'utf8')) === process.pid) rmSync(path)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
  }
}

/** Synchronous, so that the lock is without a holder only while it is being written. */
function acquire(path: string): boolean {
  try {
    writeFileSync(path, `${process.pid}\n`, { flag: 'wx', mode: 0o600 })
    held.add(path)
    return true
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EEXIST') return false
    // The file was created but not written, because the disk is full.
    rmSync(path, { force: true })
    throw error
  }
}

/**
 * Locks are removed one at a time and after a second check. Otherwise another command that has just taken the lock over
 * could lose it.
 */
function removeAbandoned(path: string): Promise<void> {
  return withLock(`${path}.abandoned`, async () => {
    if (await isAbandoned(path)) await rm(path, { force: true })
  })
}

async function isAbandoned(path: string): Promise<boolean> {
  try {
    const holder = await holderOf(path)
    if (holder !== undefined) return holder === process.pid ? !held.has(path) : !isAlive(holder)
    // In this order: if the file was not written since, it was empty before.
    return Date.now() - (await stat(path)).mtimeMs > writeMsMax
  } catch (error) {
    // The lock was released meanwhile.
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return false
    throw error
  }
}

/** Process id in the lock; undefined if it is missing or not written yet. */
async function holderOf(path: string): Promise<number | undefined> {
  return pidIn(await readFile(path, 'utf8'))
}

function pidIn(text: string): number | undefined {
  return /^\d{1,10}\n$/.test(text) ? Number(text) : undefined
}

async function locked(path: string): Promise<CipherlogError> {
  const pid = await holderOf(path).catch(() => undefined)
  const who = pid === undefined ? 'Another command' : `Another command (process ${pid})`
  const message = `${who} has been using ${path} for a minute; let it finish or end it.`
  return new CipherlogError('ERR_LOCKED', message, { details: pid === undefined ? {} : { pid } })
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0)
    return true
  } catch (error) {
    // EPERM: the process runs and belongs to another user.
    return (error as NodeJS.ErrnoException).code === 'EPERM'
  }
}
