/** A real Kubernetes with one node (start.sh), and a shell on an operator's machine, where no name of a pod resolves. */
import { execFile, spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, realpath, rm, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { noNamespaces } from '../namespaces.ts'

export const root = join(import.meta.dirname, '../../..')
const programs = [
  'helm',
  'kubectl',
  'kube-apiserver',
  'kube-controller-manager',
  'kube-scheduler',
  'kubelet',
  'etcd',
  'containerd',
  'runc',
  'dnsmasq',
  'busybox',
]

/** The reason why Kubernetes cannot run here; undefined if it can. */
export function noKubernetes(): string | undefined {
  const missing = programs.filter((name) => spawnSync('which', [name]).status !== 0)
  if (!existsSync('/usr/lib/cni/bridge')) missing.push('the CNI plugins')
  return missing.length > 0 ? `needs ${missing.join(', ')} (see .ci/nightly)` : noNamespaces()
}

export class Kubernetes {
  readonly #folder: string
  readonly #process: ChildProcess

  private constructor(folder: string, process: ChildProcess) {
    this.#folder = folder
    this.#process = process
  }

  static async start(): Promise<Kubernetes> {
    const folder = await mkdtemp(join(tmpdir(), 'cipherlog-helm-'))
    for (const name of ['bin', 'work']) await mkdir(join(folder, name))
    await symlink(join(root, 'packages/cli/bin/cipherlog.js'), join(folder, 'bin/cipherlog'))
    await symlink(process.execPath, join(folder, 'bin/node'))
    const isolation = ['--net', '--mount', '--uts', '--pid', '--fork', '--kill-child', '--mount-proc']
    const script = [join(import.meta.dirname, 'start.sh'), folder, root, await realpath(process.execPath)]
    const child = spawn('unshare', [...isolation, ...script], { stdio: ['ignore', 'pipe', 'pipe'] })
    await new Promise<void>((resolve, reject) => {
      let said = ''
      for (const stream of [child.stdout, child.stderr]) {
        stream.on('data', (chunk) => void (/^ready$/m.test((said += chunk)) && resolve()))
      }
      child.once('close', () => reject(new Error(`Kubernetes did not start; see ${folder}/logs.\n${said}`)))
    })
    return new Kubernetes(folder, child)
  }

  /** Runs a script in the operator's folder. @returns its output. @throws with its output if it fails. */
  async shell(script: string): Promise<string> {
    const folder = this.#folder
    const env = {
      PATH: `${folder}/bin:${process.env['PATH']}`,
      HOME: folder,
      KUBECONFIG: join(folder, 'kubeconfig'),
      NODE_COMPILE_CACHE: process.env['NODE_COMPILE_CACHE'],
      CIPHERLOG_PASSPHRASE: 'correct-horse',
      chart: join(root, 'deploy/helm/cipherlog'),
    }
    const args = [`--net=/proc/${this.#process.pid}/ns/net`, 'bash', '-eo', 'pipefail', '-c', script]
    return (await promisify(execFile)('nsenter', args, { cwd: join(folder, 'work'), env, maxBuffer: 1 << 26 })).stdout
  }

  async stop(): Promise<void> {
    const ended = once(this.#process, 'close')
    if (this.#process.kill('SIGKILL')) await ended
    await rm(this.#folder, { recursive: true, force: true, maxRetries: 10 })
  }
}
