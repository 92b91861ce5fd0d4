/**
 * Decides whether a process of this host still runs. Node only.
 *
 * A process id alone does not tell: threads share it, each container counts its own, and the system uses it again.
 */
import { readFileSync, readlinkSync } from 'node:fs'
import { hostname } from 'node:os'
import { promisify } from 'node:util'
import { isMainThread } from 'node:worker_threads'
import { sleep, systemClock } from '../environment.ts'

/** The process id in a lock or a pid file; undefined if it is not written yet. */
export function pidIn(text: string): number | undefined {
  return /^\d{1,10}\n$/.test(text) ? Number(text) : undefined
}

/** Processes with the same scope have one user, and know each other by the same ids. */
export function pidScope(): string {
  const namespace = process.platform === 'linux' ? unlessHidden(() => readlinkSync('/proc/self/ns/pid')) : undefined
  return [process.getuid?.(), encodeURIComponent(hostname()), namespace].join(',')
}

/** Whether no process of this {@link pidScope} has the id. */
export function hasEnded(pid: number): boolean {
  try {
    return !process.kill(pid, 0)
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ESRCH'
  }
}

/** Names this thread in one line, for {@link threadState}. It is empty if the host offers no way to ask about the thread. */
export function threadName(): string {
  // Deno would ask its user for every permission.
  if ('deno' in process.versions) return ''
  if (process.platform !== 'linux') return isMainThread ? `${pidScope()} ${process.pid}` : ''
  const task = unlessHidden(() => readlinkSync('/proc/thread-self'))
  const boot = unlessHidden(() => readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim())
  // A /proc that was mounted for another namespace has other ids.
  const start = task?.startsWith(`${process.pid}/`) === true ? startOf(task) : undefined
  return boot === undefined || start === undefined ? '' : `${pidScope()},${boot} ${task} ${start}`
}

/** A paused thread counts as running. The state is unknown for a thread of another host, container or user. */
export function threadState(name: string): 'running' | 'ended' | 'unknown' {
  const [, scope, task, start] = /^(\S+) (\d+(?:\/task\/\d+)?)(?: (\d+))?$/.exec(name) ?? []
  if (task === undefined || !threadName().startsWith(`${scope} `)) return 'unknown'
  if (start === undefined) return hasEnded(Number(task)) ? 'ended' : 'running'
  return startOf(task) === start ? 'running' : 'ended'
}

/** The arguments of a process, separated by spaces, and on Windows quoted if they have one. Empty if there is no such process. */
export async function commandLine(pid: number): Promise<string> {
  // On Linux, `ps` may be missing, refuse the options (BusyBox), or replace the letters that the locale lacks.
  if (process.platform === 'linux') {
    const read = () => unlessHidden(() => readFileSync(`/proc/${pid}/cmdline`, 'utf8'))
    // The file is empty for a moment while a process loads its program.
    if (read() === '') await sleep(systemClock, 100)
    return (read() ?? '').replaceAll('\0', ' ').trimEnd()
  }
  if (hasEnded(pid)) return ''
  const { execFile } = await import('node:child_process')
  const [program, args] =
    process.platform === 'win32'
      ? ['powershell.exe', ['-NoProfile', '-NonInteractive', '-Command', `& { ${printCommandLine} } ${pid}`]]
      : ['ps', ['-ww', '-o', 'args=', '-p', String(pid)]]
  try {
    const asked = promisify(execFile)(program, args, {
      env: { ...process.env, LC_ALL: 'en_US.UTF-8' },
      windowsHide: true,
    })
    // PowerShell may wait for the end of its input.
    asked.child.stdin?.end()
    return (await asked).stdout.trim()
  } catch (error) {
    if (hasEnded(pid)) return ''
    throw error
  }
}

/** For PowerShell. Windows hides the arguments of an administrator's process, and such a node must not count as ended. */
const printCommandLine = [
  "$ErrorActionPreference = 'Stop'",
  "$found = Get-CimInstance Win32_Process -Filter ('ProcessId=' + $args[0])",
  "if ($found.Name -eq 'node.exe' -and -not $found.CommandLine) { throw 'Run this command as the user who started the node.' }",
  '[Console]::OutputEncoding = [Text.Encoding]::UTF8',
  '[Console]::Write([string]$found.CommandLine)',
].join('; ')

/** The start time of a thread, which is field 22 in proc_pid_stat(5); undefined if it has ended, or is a zombie. */
function startOf(task: string): string | undefined {
  const stat = unlessHidden(() => readFileSync(`/proc/${task}/stat`, 'latin1'))
  // The second field is a name in brackets, which may hold any character.
  const fields = stat?.slice(stat.lastIndexOf(')') + 2).split(' ')
  return fields === undefined || fields[0] === 'Z' || fields[0] === 'X' ? undefined : fields[19]
}

/** Undefined if a file of /proc is missing, or if the system or Node's permissions hide it. */
function unlessHidden(read: () => string): string | undefined {
  try {
    return read()
  } catch (error) {
    const { code = '' } = error as NodeJS.ErrnoException
    if (['ENOENT', 'ESRCH', 'EACCES', 'EPERM', 'ERR_ACCESS_DENIED'].includes(code)) return undefined
    throw error
  }
}
