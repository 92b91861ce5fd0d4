/** The CPU time, memory and disk use of processes, including all their threads. Linux only. */
import { readFileSync } from 'node:fs'
import { readdir, readFile } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'

/** Linux counts in hundredths of a second towards user space, whatever its own clock does (proc_pid_stat(5)). */
const ticksPerSecond = 100

/** Seconds of CPU that running processes have used together, to 0.01 s each. Linux only. */
export async function cpuSecondsOf(pids: readonly number[]): Promise<number> {
  const each = await Promise.all(pids.map(cpuSecondsOfOne))
  return each.reduce((sum, seconds) => sum + seconds, 0)
}

/**
 * Waits until processes together use less than a quarter of a core, for half a minute at most. Otherwise a window would pay
 * for the snapshots and compactions that an earlier one has caused, in its own system or in the other.
 */
export async function settled(pids: readonly number[]): Promise<void> {
  const stepMs = 250
  for (let waitedMs = 0; waitedMs < 30_000; waitedMs += stepMs) {
    const before = await cpuSecondsOf(pids)
    await sleep(stepMs)
    if (((await cpuSecondsOf(pids)) - before) * 1000 < stepMs / 4) return
  }
}

/** Seconds of CPU by thread name, summed over threads of the same name. The main thread is `main`. */
export async function cpuSecondsByThread(pid: number): Promise<Map<string, number>> {
  const sums = new Map<string, number>()
  for (const thread of await readdir(`/proc/${pid}/task`)) {
    const stat = await readFile(`/proc/${pid}/task/${thread}/stat`, 'utf8')
    const name = thread === String(pid) ? 'main' : stat.slice(stat.indexOf('(') + 1, stat.lastIndexOf(')'))
    sums.set(name, (sums.get(name) ?? 0) + secondsIn(stat))
  }
  return sums
}

async function cpuSecondsOfOne(pid: number): Promise<number> {
  if (process.platform !== 'linux') throw new Error('CPU of other processes is read from /proc: run this on Linux')
  return secondsIn(await readFile(`/proc/${pid}/stat`, 'utf8'))
}

function secondsIn(stat: string): number {
  // The second field, the name, may hold anything, so fields are counted after its closing bracket.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  const [utime, stime] = [Number(fields[11]), Number(fields[12])]
  return (utime + stime) / ticksPerSecond
}

/** Seconds of CPU that a hypervisor has withheld from this machine: `steal` in proc_stat(5). 0 on other systems. */
export function stolenSeconds(): number {
  if (process.platform !== 'linux') return 0
  return Number(readFileSync('/proc/stat', 'utf8').split(/ +/, 9)[8]) / ticksPerSecond
}

/** Seconds of CPU that this process has used. */
export function ownCpuSeconds(): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1e6
}

/** Memory that a process holds, its threads and their heaps included. */
export const residentMegabytes = (pid: number): Promise<number> => megabytesOf(pid, 'VmRSS')

/** The part of that memory which no file backs, and which the kernel therefore cannot reclaim. */
export const anonymousMegabytes = (pid: number): Promise<number> => megabytesOf(pid, 'RssAnon')

/** The most memory that a process has held. */
export const peakMegabytes = (pid: number): Promise<number> => megabytesOf(pid, 'VmHWM')

async function megabytesOf(pid: number, field: string): Promise<number> {
  const status = await readFile(`/proc/${pid}/status`, 'utf8')
  const [, kibibytes] = new RegExp(`^${field}:\\s+(\\d+) kB$`, 'm').exec(status) ?? []
  if (kibibytes === undefined) throw new Error(`process ${pid} has ended`)
  return (Number(kibibytes) * 1024) / 1e6
}

/** Bytes that a process has handed to its disks, those in the kernel's memory included. */
export async function writtenBytes(pid: number): Promise<number> {
  const [, bytes] = /^write_bytes: (\d+)$/m.exec(await readFile(`/proc/${pid}/io`, 'utf8')) ?? []
  return Number(bytes)
}

/** Bytes that a process has read and written through system calls, from and to files, caches and sockets alike. */
export async function transferredBytes(pid: number): Promise<{ readonly read: number; readonly written: number }> {
  const [, read, written] = /^rchar: (\d+)\nwchar: (\d+)$/m.exec(await readFile(`/proc/${pid}/io`, 'utf8')) ?? []
  return { read: Number(read), written: Number(written) }
}

/** Files and connections that a process has open. */
export async function openFiles(pid: number): Promise<number> {
  return (await readdir(`/proc/${pid}/fd`)).length
}
