/** A real `nats-server` with JetStream, on a free port of this machine. */
import { spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { onTestFinished } from 'vitest'

export interface NatsServer {
  readonly port: number
  readonly url: string
  /** The folder with its streams. */
  readonly store: string
  kill(signal?: NodeJS.Signals): Promise<void>
  start(): Promise<void>
}

/** It ends with the test. @param settings - more lines for its configuration file. */
export async function startNats(settings = ''): Promise<NatsServer> {
  if (spawnSync('nats-server', ['--version']).error !== undefined) {
    throw new Error(
      'This test needs nats-server in PATH: run `apt-get install nats-server`, which puts it in /usr/sbin.',
    )
  }
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-nats-'))
  const [store, config] = [join(folder, 'store'), join(folder, 'nats.conf')]
  await writeFile(config, `jetstream { store_dir: "${store}" }\n${settings}\n`)
  let server: ChildProcess
  // The server chooses its port at the first start.
  let port = -1
  const start = (): Promise<void> =>
    new Promise((resolve, reject) => {
      const args = ['--config', config, '--addr', '127.0.0.1', '--port', String(port)]
      server = spawn('nats-server', args, { stdio: ['ignore', 'ignore', 'pipe'] })
      let log = ''
      createInterface(server.stderr!).on('line', (line) => {
        log += `${line}\n`
        port = Number(/client connections on [\d.]+:(\d+)/.exec(line)?.[1] ?? port)
        if (line.endsWith('Server is ready')) resolve()
      })
      server.on('close', () => reject(new Error(`nats-server has ended:\n${log}`)))
    })
  const kill = async (signal: NodeJS.Signals = 'SIGKILL'): Promise<void> => {
    if (server.kill(signal)) await once(server, 'exit')
  }
  onTestFinished(() => kill().then(() => rm(folder, { recursive: true })))
  await start()
  return { port, url: `nats://127.0.0.1:${port}`, store, kill, start }
}
