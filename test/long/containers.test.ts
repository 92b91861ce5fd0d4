/**
 * The commands of docs/operating/deploy.md for Compose, and of deploy/kubernetes.yaml, run without either. Each container is a network namespace
 * with the name, the folder and the arguments that the files in `deploy` give it. `docker` and `kubectl` are small programs
 * that do what these lines ask of the real ones.
 */
import { spawn } from 'node:child_process'
import { chmod, mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describeUnless } from '@cipherlog/testkit/skipping'
import { afterEach, expect, test } from 'vitest'
import { Machines } from '../support/machines.ts'
import { sectionOf } from '../support/manual.ts'
import { noNamespaces } from '../support/namespaces.ts'

const root = fileURLToPath(new URL('../../', import.meta.url))
const reason = noNamespaces()
const replicas = [0, 1, 2]

describeUnless(reason)(`containers (as network namespaces)`, () => {
  let folder: string
  let machines: Machines
  /** The script and all that it has started. */
  let group: number | undefined
  afterEach(async () => {
    if (group !== undefined) process.kill(-group, 'SIGKILL')
    group = undefined
    machines.remove()
    await rm(folder, { recursive: true, force: true })
  })

  /** @param names - of the containers with a replica. */
  async function begin(names: readonly string[]): Promise<void> {
    folder = await mkdtemp(join(tmpdir(), 'cipherlog-containers-'))
    for (const name of ['bin', 'work']) await mkdir(join(folder, name))
    const places = names.map((name, i) => [`replica${i}`, { name, family: 'ipv4' }] as const)
    machines = new Machines({ ...Object.fromEntries(places), admin: { name: 'admin', family: 'ipv4' } })
    await program('cipherlog', `exec '${process.execPath}' '${root}packages/cli/bin/cipherlog.js' "$@"`)
    await program('cipherlog-node', `exec '${process.execPath}' '${root}packages/server/bin/cipherlog-node.js' "$@"`)
  }

  async function program(name: string, text: string): Promise<void> {
    const file = join(folder, 'bin', name)
    await writeFile(file, `#!/bin/bash\n${text}\n`)
    await chmod(file, 0o755)
  }

  /** Runs the lines that begin with a prompt, also in a comment, as one script. @returns what it printed. */
  async function runLines(text: string): Promise<string> {
    const lines = [...text.matchAll(/^(?:# +)?\$ (.*)$/gm)].map(([, line]) => line!)
    const env = {
      ...process.env,
      PATH: `${join(folder, 'bin')}:${process.env['PATH']}`,
      CIPHERLOG_PASSPHRASE: 'correct-horse',
    }
    const script = ['shopt -s expand_aliases', 'set -e', ...lines].join('\n')
    const shell = spawn('bash', ['-c', script], { cwd: join(folder, 'work'), env, detached: true })
    group = shell.pid
    let out = ''
    let err = ''
    shell.stdout.on('data', (chunk: Buffer) => (out += chunk.toString()))
    shell.stderr.on('data', (chunk: Buffer) => (err += chunk.toString()))
    // The replicas go on, and keep the streams open.
    const code = await new Promise((resolve) => shell.once('exit', resolve))
    expect([code, err]).toEqual([0, expect.anything()])
    return out
  }

  const on = (machine: string): string => machines.on(machine).join(' ')

  test('In containers: docker compose', async () => {
    await begin(['node1', 'node2', 'node3'])
    const compose = await readFile(join(root, 'deploy/compose.yaml'), 'utf8')
    // The folder of each replica, as its service names it.
    const volumes = [...compose.matchAll(/node\d: .*'\.\/(.*):\/data'/g)].map(([, volume]) => volume!)
    const start = replicas.map((i) => `${on(`replica${i}`)} cipherlog-node run --config '${volumes[i]}/node.toml' &`)
    // compose run --rm cipherlog COMMAND, and compose up -d
    await program('docker', `[ $2 = up ] && { ${start.join(' ')} exit; }\n${on('admin')} cipherlog "\${@:5}"`)
    const section = await sectionOf('docs/operating/deploy.md', 'Run in containers')
    expect(await runLines(section)).toMatch(/https:\/\/node1:7443 +(leader|follower)/)
  })

  test('In Kubernetes: each replica waits for its folder', async () => {
    const names = replicas.map((i) => `cipherlog-${i}.cipherlog`)
    await begin(names)
    const manifest = await readFile(join(root, 'deploy/kubernetes.yaml'), 'utf8')
    const wait = /args: \['(until .*)'\]/.exec(manifest)![1]!
    const start = replicas.map(
      (i) =>
        `(cd ../cipherlog-${i} && { ${wait}; } && exec ${on(`replica${i}`)} cipherlog-node run --config node.toml) &`,
    )
    for (const i of replicas) await mkdir(join(folder, `cipherlog-${i}`))
    // create, apply, and exec -i POD [-c CONTAINER] -- COMMAND
    await program(
      'kubectl',
      `[ $1 = create ] && exit
[ $1 = apply ] && { ${start.join(' ')} exit; }
pod=$3; shift 3; while [ $1 != -- ]; do shift; done; shift
[ $pod = cipherlog-admin-0 ] && exec ${on('admin')} "$@"
cd ../$pod && exec "\${@//\\/data/.}"`,
    )
    expect(await runLines(manifest)).toMatch(/https:\/\/cipherlog-1\.cipherlog:7443 +(leader|follower)/)
  })
})
