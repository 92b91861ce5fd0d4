/** A real object store, if its program is there: `micromamba create -c conda-forge minio-server`. */
import { spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { type AddressInfo, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { onTestFinished } from 'vitest'

export const hasMinio: boolean = spawnSync('minio', ['--version']).status === 0
export const minioSecrets = { region: 'us-east-1', accessKeyId: 'somebody', secretAccessKey: 'a secret for tests' }

export interface Minio {
  /** It has the bucket `bucket`. */
  readonly url: string
  readonly folder: string
  start(): Promise<void>
  stop(): Promise<void>
}

/** It ends with the test. */
export async function startMinio(): Promise<Minio> {
  const folder = await mkdtemp(path.join(tmpdir(), 'minio-'))
  await mkdir(path.join(folder, 'bucket'))
  const probe = createServer().listen(0, '127.0.0.1')
  await once(probe, 'listening')
  const { port } = probe.address() as AddressInfo
  probe.close()
  const url = `http://127.0.0.1:${port}`
  const isUp = (): Promise<boolean> =>
    fetch(`${url}/minio/health/cluster`).then(
      ({ ok }) => ok,
      () => false,
    )
  let store: ChildProcess
  async function start(): Promise<void> {
    store = spawn('minio', ['server', '--address', `127.0.0.1:${port}`, folder], {
      env: {
        ...process.env,
        MINIO_ROOT_USER: minioSecrets.accessKeyId,
        MINIO_ROOT_PASSWORD: minioSecrets.secretAccessKey,
        MINIO_BROWSER: 'off',
        MINIO_UPDATE: 'off',
      },
      stdio: 'ignore',
    })
    while (!(await isUp())) await setTimeout(100)
  }
  async function stop(): Promise<void> {
    if (store.kill('SIGKILL')) await once(store, 'exit')
  }
  onTestFinished(() => stop().then(() => rm(folder, { recursive: true })))
  await start()
  return { url, folder, start, stop }
}
