/**
 * Reaches the pods of a release from outside Kubernetes, where their names do not resolve. Each connection has its own
 * `kubectl port-forward`, because one reset connection ends that program with all its others.
 *
 * Kubernetes carries only TLS, and the caller checks the replica's key as on any other network.
 */
import { spawn, type ChildProcess } from 'node:child_process'
import { connect, type Socket } from 'node:net'
import { CipherlogError } from '@cipherlog/core'
import { ordinalAt, podOf, readRelease, scopeOf, type Release } from './release.ts'

const openMsMax = 15_000
const stderrCharactersMax = 500

const running = new Set<ChildProcess>()
const endAll = (): void => running.forEach((child) => child.kill())

/** Undefined if the cluster of this directory is not a Helm release. */
export async function tunnelOf(
  directory: string,
): Promise<((host: string, port: number) => Promise<Socket>) | undefined> {
  const release = await readRelease(directory)
  if (release === undefined) return undefined
  return (host, port) => {
    const ordinal = ordinalAt(release, host)
    return ordinal === undefined
      ? Promise.resolve(connect(port, host))
      : forward(release, podOf(release, ordinal), port)
  }
}

/** @throws CipherlogError `ERR_UNAVAILABLE` */
function forward(release: Release, pod: string, port: number): Promise<Socket> {
  const args = [...scopeOf(release), 'port-forward', '--address=127.0.0.1', `pod/${pod}`, `:${port}`]
  const child = spawn('kubectl', args, { stdio: ['ignore', 'pipe', 'pipe'] })
  if (running.size === 0) process.on('exit', endAll)
  running.add(child)
  return new Promise((resolve, reject) => {
    let [stdout, stderr] = ['', '']
    const timer = setTimeout(() => child.kill(), openMsMax)
    child.on('error', (error) => (stderr = error.message))
    child.stderr.on('data', (chunk) => (stderr = `${stderr}${chunk}`.slice(-stderrCharactersMax)))
    child.once('close', () => {
      clearTimeout(timer)
      running.delete(child)
      if (running.size === 0) process.off('exit', endAll)
      const why = stderr.trim() || 'no answer'
      reject(new CipherlogError('ERR_UNAVAILABLE', `kubectl cannot forward a port to pod ${pod} (${why}).`))
    })
    child.stdout.on('data', function onLine(chunk) {
      const [, local] = /127\.0\.0\.1:(\d+) ->/.exec((stdout += chunk)) ?? []
      if (local === undefined) return
      clearTimeout(timer)
      child.stdout.off('data', onLine)
      // From here on, only the socket keeps this process alive.
      for (const handle of [child, child.stdout as Socket, child.stderr as Socket]) handle.unref()
      resolve(connect(Number(local), '127.0.0.1').once('close', () => child.kill()))
    })
  })
}
