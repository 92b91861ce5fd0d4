/** A machine on which the `sh` blocks of the manual run word for word. */
import { execFile } from 'node:child_process'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { run } from '@cipherlog/cli'
import { expect } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { root } from '../../scripts/pack/entries.ts'

/** A machine with a working folder, and a passphrase for its keyring. */
export function machineAt(folder: string, passphrase: string) {
  const env = { CIPHERLOG_PASSPHRASE: passphrase, CIPHERLOG_KIT_PASSPHRASE: 'in the safe' }
  const directory = join(folder, '.cipherlog')
  const PATH = [dirname(process.execPath), join(root, 'node_modules/.bin'), process.env['PATH']].join(':')
  return {
    directory,
    shell: async (script: string) =>
      (await promisify(execFile)('sh', ['-ec', script], { cwd: folder, env: { ...process.env, PATH, ...env } })).stdout,
    async cipherlog(...args: readonly string[]): Promise<string> {
      const io = testIo(env)
      expect([args, await run(['--dir', directory, ...args], io), io.err()]).toEqual([args, 0, expect.anything()])
      return io.out().trimEnd()
    },
    stop: () => run(['--dir', directory, 'down'], testIo(env)),
  }
}
