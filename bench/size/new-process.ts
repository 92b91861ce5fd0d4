/** Measures a client in a process of its own, which has no compiled code and has verified nothing yet. */
import { execFile } from 'node:child_process'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { CallFigures } from '../closed-loop.ts'
import type { Job } from './new-process-main.ts'
import { checkout, passphrase, type Deployment } from './software.ts'

export async function inNewProcess(
  { software, directory }: Deployment,
  gets?: Job['gets'],
): Promise<{ readonly connectMs: number; readonly gets?: CallFigures }> {
  const sdk = createRequire(software.command).resolve(software === checkout ? '@cipherlog/client' : 'cipherlog')
  const job: Job = { sdk, directory, passphrase, gets }
  const main = join(import.meta.dirname, 'new-process-main.ts')
  const { stdout } = await promisify(execFile)(process.execPath, [main, JSON.stringify(job)])
  return JSON.parse(stdout) as Awaited<ReturnType<typeof inNewProcess>>
}
