/** Runs the command `cipherlog` in a process of its own, and reports the resources that it has used. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { passphrase, type Software } from './software.ts'

/** The figures that report-usage.ts prints. */
export interface CommandUsage {
  readonly cpuMs: number
  readonly peakBytes: number
  /** From its sockets. */
  readonly receivedBytes: number
  /** Through all system calls. Only Linux counts them. */
  readonly readBytes: number
  readonly writtenBytes: number
}

export interface CommandOptions {
  readonly software: Software
  /** The cluster directory. */
  readonly directory: string
  readonly nodeFlags?: readonly string[]
  /** Ends the command when it is disposed. */
  readonly scope?: AsyncDisposableStack
}

/** The command gets `--json`. @throws if it fails. */
export async function runCommand(
  { software, directory, nodeFlags = [], scope }: CommandOptions,
  ...words: string[]
): Promise<CommandUsage & { readonly stdout: string }> {
  const flags = [...nodeFlags, '--import', import.meta.resolve('./report-usage.ts')]
  const args = [...flags, software.command, '--dir', directory, '--json', ...words]
  const env = { ...process.env, CIPHERLOG_PASSPHRASE: passphrase }
  const running = promisify(execFile)(process.execPath, args, { env })
  scope?.defer(async () => {
    running.child.kill('SIGKILL')
    await Promise.allSettled([running])
  })
  const { stdout, stderr } = await running
  return { stdout, ...(JSON.parse(stderr.trimEnd().split('\n').at(-1)!) as CommandUsage) }
}
