/**
 * Finds the nodes that run in the background. After a while a process id may belong to another program. So a process
 * counts as a node only if its command line names the node's own configuration.
 */
import { existsSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { dirname, isAbsolute } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { CipherlogError, pollUntil, systemClock } from '@cipherlog/core'
import { commandLine, pidIn } from '@cipherlog/core/processes'
import type { NodeFiles } from '../layout.ts'

/** Time limit for a node to stop. After it, the command reports that the node hangs. */
const stopMsMax = 30_000
const pollMs = 50
/** A file without a process id after this time was left by a crash or a full disk. */
const writeMsMax = 1_000

/**
 * Synchronous: after a Ctrl-C between the start of a node and this call, nobody could find the node.
 * @throws CipherlogError `ERR_ALREADY_RUNNING` if another command has started the node at the same moment
 */
export function writePid(node: NodeFiles, pid: number): void {
  try {
    writeFileSync(node.pidFile, `${pid}\n`, { flag: 'wx' })
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code !== 'EEXIST') {
      // The file was created but not written, because the disk is full.
      rmSync(node.pidFile, { force: true })
      throw cause
    }
    throw new CipherlogError('ERR_ALREADY_RUNNING', `Another command is starting node ${node.number}.`, { cause })
  }
}

/**
 * Removes the file of a process that has ended. Another command may start the node again at any moment, so only the
 * file with the checked contents is removed.
 * @returns the process id of the node if it runs
 */
export async function forgetEnded(node: NodeFiles): Promise<number | undefined> {
  for (;;) {
    const content = readPidFile(node)
    if (content === undefined) return undefined
    const pid = pidIn(content)
    if (pid !== undefined && (await isNode(node, pid))) return pid
    if (pid === undefined && isBeingWritten(node)) await sleep(pollMs)
    else removePidFile(node, content)
  }
}

/**
 * Removes a process file if it still holds `content`. It is first moved and then read, because it could change between a
 * check and its removal.
 */
export function removePidFile({ pidFile }: NodeFiles, content: string): void {
  const aside = `${pidFile}.${process.pid}`
  try {
    renameSync(pidFile, aside)
  } catch (error) {
    if (isMissing(error)) return
    throw error
  }
  if (readFileSync(aside, 'utf8') === content) rmSync(aside)
  else renameSync(aside, pidFile)
}

/** The process id of a running node; undefined if it does not run. */
export async function runningPid(node: NodeFiles): Promise<number | undefined> {
  const pid = pidIn(readPidFile(node) ?? '')
  return pid !== undefined && (await isNode(node, pid)) ? pid : undefined
}

/**
 * Stops a node that an earlier command left running. Returns false if it does not run. @throws `ERR_NODE_STOPPED` if it
 * hangs
 */
export async function stopRunning(node: NodeFiles): Promise<boolean> {
  const pid = await forgetEnded(node)
  if (pid === undefined) return false
  try {
    process.kill(pid, 'SIGTERM')
  } catch (error) {
    // The process has ended since.
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error
  }
  if (!(await pollUntil(systemClock, { msMax: stopMsMax, pollMs }, async () => !(await isNode(node, pid))))) {
    const message = `Node ${node.number} (process ${pid}) does not stop; check ${node.logFile}.`
    throw new CipherlogError('ERR_NODE_STOPPED', message, { details: { pid } })
  }
  await forgetEnded(node)
  return true
}

/** Undefined if there is no file. */
function readPidFile(node: NodeFiles): string | undefined {
  try {
    return readFileSync(node.pidFile, 'utf8')
  } catch (error) {
    if (isMissing(error)) return undefined
    throw error
  }
}

function isBeingWritten(node: NodeFiles): boolean {
  const age = Date.now() - (statSync(node.pidFile, { throwIfNoEntry: false })?.mtimeMs ?? 0)
  return age >= 0 && age < writeMsMax
}

const isMissing = (error: unknown): boolean => (error as NodeJS.ErrnoException).code === 'ENOENT'

/** The process id may belong to another program by now. The node may have been started through another path to its folder. */
async function isNode({ configFile }: NodeFiles, pid: number): Promise<boolean> {
  const line = await commandLine(pid)
  if (line.includes(configFile)) return true
  const named = / run --config "?(.+?)"?$/s.exec(line)?.[1]
  if (named === undefined || !isAbsolute(named) || !existsSync(named) || !existsSync(configFile)) return false
  // The ids of files on Windows have more bits than a number holds.
  const [its, own] = [statSync(dirname(named), { bigint: true }), statSync(dirname(configFile), { bigint: true })]
  return its.dev === own.dev && its.ino === own.ino
}
