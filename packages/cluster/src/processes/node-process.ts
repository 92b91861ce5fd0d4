/**
 * One `cipherlog-node` process: starts it, waits until it serves, stops or kills it. A node never runs inside this
 * process, which holds keys that no node may hold.
 *
 * Its output goes directly into its log file, so the node can outlive this process. Messages are read from that file.
 */
import { spawn, type ChildProcess } from 'node:child_process'
import { open, type FileHandle } from 'node:fs/promises'
import { parse } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { CipherlogError, refuseUnknownOptions, type OptionsOf } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import type { NodeFiles } from '../layout.ts'
import { replacingInherited } from './inherited-descriptors.ts'

/** Time limit for a node to serve. */
const upMsMax = 60_000
const pollMs = 40
/** Bytes of a log that are read for its last lines. */
const tailBytes = 65_536

export interface NodeProcess {
  readonly number: number
  readonly pid: number
  /** `https://host:port`. */
  readonly apiUrl: string
  /** Resolves with the exit code, or the signal that ended it. */
  readonly exited: Promise<number | NodeJS.Signals>
  /** Asks the process to stop, and waits for its end. Windows has no such request, so there it is the same as `kill`. */
  stop(): Promise<void>
  /** Ends the process at once, as a crash would. */
  kill(): Promise<void>
}

export interface NodeProcessOptions {
  /** The process continues when this one ends, and does not get the terminal's Ctrl-C. */
  readonly detached?: boolean | undefined
  /** A wrapper program that executes the node, and its arguments. Use it for a namespace, a limit or another user. */
  readonly startWith?: ((node: NodeFiles) => readonly string[]) | undefined
  /** Called at once with the process id, long before the node serves. */
  readonly onSpawn?: (pid: number) => void
}

/** The same flags as in the program's first line, which only a shell reads. */
const nodeFlags = ['--max-semi-space-size=32']

/**
 * Starts a node and waits until it serves.
 * @throws CipherlogError `ERR_NODE_START` with the last lines of the node's log
 */
export async function startNodeProcess(node: NodeFiles, options: NodeProcessOptions = {}): Promise<NodeProcess> {
  refuseUnknownOptions('startNodeProcess', options, {
    detached: true,
    startWith: true,
    onSpawn: true,
  } satisfies OptionsOf<typeof options>)
  return spawnNode(node, options, false)
}

/** @param isOnDemand - the node ends soon after its last user. */
export async function spawnNode(
  node: NodeFiles,
  { detached = false, startWith = () => [], onSpawn }: NodeProcessOptions,
  isOnDemand: boolean,
): Promise<NodeProcess> {
  const log = await open(node.logFile, 'a+')
  try {
    const from = (await log.stat()).size
    const program = fileURLToPath(import.meta.resolve('@cipherlog/server/bin'))
    const run = [
      nodeExecutable(isOnDemand),
      ...nodeFlags,
      program,
      ...(isOnDemand ? [(await import('@cipherlog/server/on-demand')).onDemandFlag] : []),
      'run',
      '--config',
      node.configFile,
    ]
    const [command, ...words] = [...startWith(node), ...run]
    // On Windows, a process keeps its working directory from being deleted.
    const place = isOnDemand
      ? { env: systemEnvironment(), cwd: parse(program).root, windowsHide: true }
      : { env: nodeEnvironment() }
    const replaced = detached ? await replacingInherited(log.fd) : []
    const child = spawn(command!, words, { stdio: ['ignore', log.fd, log.fd, ...replaced], detached, ...place })
    const exited = exitOf(child)
    try {
      if (child.pid !== undefined) onSpawn?.(child.pid)
    } catch (error) {
      await end(child, exited, 'SIGKILL')
      throw error
    }
    const apiUrl = await waitUntilUp(node, child, exited, log, from)
    if (detached) child.unref()
    return {
      number: node.number,
      pid: child.pid!,
      apiUrl,
      exited,
      stop: () => end(child, exited, 'SIGTERM'),
      kill: () => end(child, exited, 'SIGKILL'),
    }
  } finally {
    await log.close()
  }
}

/** The last lines of a node's log, without empty ones; none if the log was moved away meanwhile. */
export async function logTail(node: NodeFiles, lines = 3): Promise<string[]> {
  const log = await unlessMissing(open(node.logFile, 'r'))
  if (log === undefined) return []
  try {
    const { size } = await log.stat()
    return lastLines(await readFrom(log, Math.max(0, size - tailBytes)), lines)
  } finally {
    await log.close()
  }
}

function lastLines(text: string, count: number): string[] {
  return text
    .split('\n')
    .filter((line) => line.trim() !== '')
    .slice(-count)
}

/** A node reads its settings from its file, which has none for all native code. It must not get a person's passphrase. */
function nodeEnvironment(): NodeJS.ProcessEnv {
  return Object.fromEntries(
    Object.entries(process.env).filter(
      ([name]) => !name.startsWith('CIPHERLOG_') || ['CIPHERLOG_NATIVE', 'CIPHERLOG_MACHINES_DIR'].includes(name),
    ),
  )
}

/** An application may run in Bun or Deno, but a node does not. */
const nodeExecutable = (isOnDemand: boolean): string =>
  isOnDemand && ('bun' in process.versions || 'deno' in process.versions) ? 'node' : process.execPath

const systemVariables =
  /^(?:CIPHERLOG_\w+|PATH|HOME|SYSTEMROOT|TMPDIR|TE?MP|(?:DY)?LD_LIBRARY_PATH|NODE_COMPILE_CACHE)$/i

/** The other variables of an application may hold its secrets, and its NODE_OPTIONS would load its own code into the node. */
function systemEnvironment(): NodeJS.ProcessEnv {
  // Under Yarn's Plug'n'Play, no import works without that variable.
  const isNeeded = (name: string): boolean =>
    systemVariables.test(name) || (name === 'NODE_OPTIONS' && 'pnp' in process.versions)
  return Object.fromEntries(Object.entries(nodeEnvironment()).filter(([name]) => isNeeded(name)))
}

function exitOf(child: ChildProcess): Promise<number | NodeJS.Signals> {
  return new Promise((resolve) => {
    child.once('exit', (code, signal) => resolve(code ?? signal ?? 0))
    // If the program could not be started, this event comes instead of `exit`.
    child.once('error', () => resolve(127))
  })
}

async function waitUntilUp(
  node: NodeFiles,
  child: ChildProcess,
  exited: Promise<number | NodeJS.Signals>,
  log: FileHandle,
  from: number,
): Promise<string> {
  let ended: number | NodeJS.Signals | undefined
  void exited.then((how) => (ended = how))
  const deadline = performance.now() + upMsMax
  for (;;) {
    // The log is read after this check, so that its last line is not missed.
    const over = ended
    const output = await readFrom(log, from)
    const apiUrl = announcedUrl(output)
    if (apiUrl !== undefined) return apiUrl
    if (over !== undefined) throw startFailed(node, `ended with ${over}`, output)
    if (performance.now() > deadline) {
      await end(child, exited, 'SIGKILL')
      throw startFailed(node, `did not serve within ${upMsMax / 1000} s`, output)
    }
    await sleep(pollMs)
  }
}

/** @param output - of this start only, because a line of an earlier run would name the wrong cause. */
function startFailed(node: NodeFiles, how: string, output: string): CipherlogError {
  const tail = lastLines(output, 3)
  const last = tail.at(-1) ?? 'it has logged nothing'
  const problem = last.startsWith('ERR_WAL_LOST:')
    ? `has lost its data: mount its disk, or if that is gone, replace the node with \`cipherlog cluster replace ${node.number}\``
    : `${how}: ${last.replace(/\.$/, '')}`
  return new CipherlogError('ERR_NODE_START', `Node ${node.number} ${problem}. Its log is ${node.logFile}.`, {
    details: { node: node.number, logFile: node.logFile, lastWords: tail },
  })
}

async function readFrom(log: FileHandle, from: number): Promise<string> {
  const { size } = await log.stat()
  const { buffer, bytesRead } = await log.read({ buffer: Buffer.alloc(Math.max(0, size - from)), position: from })
  return buffer.toString('utf8', 0, bytesRead)
}

/** The API address in the line that a node prints when it serves. */
function announcedUrl(log: string): string | undefined {
  const line = log.split('\n').find((candidate) => candidate.startsWith('{"event":"up"') && candidate.endsWith('}'))
  return line === undefined ? undefined : (JSON.parse(line) as { api: string }).api
}

async function end(child: ChildProcess, exited: Promise<unknown>, signal: NodeJS.Signals): Promise<void> {
  // A detached node does not keep this process alive, so it is referenced again while a caller waits for its end.
  child.ref()
  if (child.exitCode === null && child.signalCode === null) child.kill(signal)
  await exited
}
