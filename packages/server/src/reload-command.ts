/**
 * `cipherlog-node reload`: checks the settings, and then sends SIGHUP to a node. A service manager thus learns of a
 * wrong setting.
 */
import { CipherlogError } from '@cipherlog/core'
import type { Command } from 'commander'
import { apiIdentities } from './host/api/api-identities.ts'
import { addConfigFlags, loadConfig } from './host/config/config.ts'
import { readNodeKeys } from './host/config/keys.ts'

export function addReloadCommand(program: Command): void {
  const reload = program
    .command('reload')
    .description(
      'make a running node reload its settings; if they are invalid, report that and leave the node unchanged',
    )
    .argument('<pid>', 'its process')
    .option('--config <file>', 'configuration file (TOML); this and all other options are as for run')
  const flags = addConfigFlags(reload)
  reload.action(async (pid: string, { config: file }: { config?: string }) => {
    const { config } = await loadConfig({ file, env: process.env, flags: flags() })
    if (config.tls !== undefined) await apiIdentities(config, await readNodeKeys(config.keysFile, config.token))
    if (process.platform === 'win32')
      throw new CipherlogError('ERR_UNAVAILABLE', 'Windows has no signal that reloads a node; restart the node.')
    try {
      // 0 and negative numbers would mean groups of processes.
      if (!/^[1-9]\d{0,9}$/.test(pid)) throw new Error('this is not a process id')
      process.kill(Number(pid), 'SIGHUP')
    } catch (cause) {
      const why = (cause as Error).message
      throw new CipherlogError(
        'ERR_UNAVAILABLE',
        `Nothing was sent to process ${pid} (${why}); give the process id of the node.`,
        {
          cause,
        },
      )
    }
    console.log('The node reads its settings again. Its log says what has changed, and what needs a restart.')
  })
}
