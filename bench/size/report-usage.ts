/** With `node --import`, makes a command end its standard error with one line of JSON about the resources that it has used. */
import { subscribe } from 'node:diagnostics_channel'
import { existsSync, readFileSync, writeSync } from 'node:fs'
import type { Socket } from 'node:net'
import { ownCpuSeconds } from '../cpu.ts'

const sockets = new Set<Socket>()
subscribe('net.client.socket', (message) => sockets.add((message as { socket: Socket }).socket))
process.on('exit', () => {
  const receivedBytes = [...sockets].reduce((sum, { bytesRead }) => sum + bytesRead, 0)
  // On Linux, `maxRSS` includes the memory that the parent had when it forked.
  const status = existsSync('/proc/self/status') ? readFileSync('/proc/self/status', 'utf8') : ''
  const peakBytes = Number(/VmHWM:\s+(\d+)/.exec(status)?.[1] ?? process.resourceUsage().maxRSS) * 1024
  const io = existsSync('/proc/self/io') ? readFileSync('/proc/self/io', 'utf8') : ''
  const [readBytes, writtenBytes] = io.match(/\d+/g)?.map(Number) ?? []
  const usage = { cpuMs: ownCpuSeconds() * 1000, receivedBytes, peakBytes, readBytes, writtenBytes }
  writeSync(2, `\n${JSON.stringify(usage)}\n`)
})
