/**
 * deploy/Containerfile is built, and a replica and the command run from the image. The base is made here, from Debian's packages
 * and the Node of this checkout, so no registry of images is asked. It needs root, debootstrap and buildah.
 */
import { execFile, spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { chown, cp, mkdir, mkdtemp, readFile, realpath, rm, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { freePorts } from '@cipherlog/server'
import { needs, testUnless } from '@cipherlog/testkit/skipping'
import { afterAll, expect } from 'vitest'

const root = join(import.meta.dirname, '../..')
const containerfile = join(root, 'deploy/Containerfile')
const canBuild =
  process.getuid?.() === 0 && ['debootstrap', 'buildah'].every((name) => spawnSync('which', [name]).status === 0)
/** The user of the image. */
const uid = 1000

let folder: string | undefined
let replica: ChildProcess | undefined
afterAll(async () => {
  if (replica?.exitCode === null) {
    const ended = new Promise((resolve) => replica!.once('exit', resolve))
    process.kill(-replica.pid!, 'SIGTERM')
    await ended
  }
  if (folder !== undefined) await rm(folder, { recursive: true, force: true })
})

async function run(program: string, ...args: string[]): Promise<string> {
  return (await promisify(execFile)(program, args, { cwd: root, maxBuffer: 1 << 26 })).stdout.trim()
}

/** Images and containers stay in the folder of this test, and need no privileges of a container engine. */
const store = (): string[] => ['--storage-driver', 'vfs', '--root', `${folder}/images`, '--runroot', `${folder}/run`]
const buildah = (...args: string[]): Promise<string> => run('buildah', ...store(), ...args)

/** Builds a substitute for the official Node image. It contains Debian, Node, npm, libatomic (which Node needs) and the user `node`. */
async function makeBase(name: string): Promise<void> {
  const container = await buildah('from', 'scratch')
  const files = await buildah('mount', container)
  await run('debootstrap', '--variant=minbase', '--include=libatomic1', 'bookworm', files)
  await cp(process.execPath, join(files, 'usr/local/bin/node'))
  const npm = dirname(dirname(await realpath(await run('which', 'npm'))))
  await cp(npm, join(files, 'usr/local/lib/node_modules/npm'), { recursive: true })
  await symlink('../lib/node_modules/npm/bin/npm-cli.js', join(files, 'usr/local/bin/npm'))
  await run('chroot', files, 'useradd', '--uid', `${uid}`, '--create-home', 'node')
  // npm in the image trusts whom npm here trusts.
  const { NODE_EXTRA_CA_CERTS: trusted } = process.env
  if (trusted !== undefined) {
    await cp(trusted, join(files, 'etc/trusted.crt'))
    await buildah('config', '--env', 'NODE_EXTRA_CA_CERTS=/etc/trusted.crt', container)
  }
  await buildah('commit', '--rm', container, name)
}

testUnless(needs('root, buildah and debootstrap', canBuild))(
  'a replica runs from the image, and the command writes to it',
  async () => {
    folder = await mkdtemp(join(tmpdir(), 'cipherlog-image-'))
    const [packages, work] = [join(folder, 'packages'), join(folder, 'work')]
    for (const each of [packages, work]) await mkdir(each)
    await chown(work, uid, uid)
    const [, base] = /^FROM (\S+)$/m.exec(await readFile(containerfile, 'utf8'))!
    await Promise.all([makeBase(base!), run('npm', 'pack', '--pack-destination', packages)])
    await buildah('build', '--isolation', 'chroot', '--pull-never', '-t', 'cipherlog', '-f', containerfile, packages)
    const { OCIv1 } = JSON.parse(await buildah('inspect', '--type', 'image', 'cipherlog')) as {
      OCIv1: { config: { Entrypoint: string[]; Cmd: string[] } }
    }

    const container = await buildah('from', '--pull-never', 'cipherlog')
    const inside = (volume: string): string[] => ['run', '--isolation', 'chroot', '--volume', volume]
    const cipherlog = (...args: string[]): Promise<string> =>
      buildah(
        ...inside(`${work}:/work`),
        '--workingdir',
        '/work',
        '--env',
        'CIPHERLOG_PASSPHRASE=correct-horse',
        container,
        'cipherlog',
        ...args,
      )
    const [port] = await freePorts(1)
    await cipherlog('init', '--hosts', '127.0.0.1', '--base-port', `${port}`)
    const data = join(folder, 'data')
    await run('mv', join(work, '.cipherlog/hosts/1'), data)
    const own = await buildah('from', '--pull-never', 'cipherlog')
    // buildah would put an empty volume of its own over the folder.
    await buildah('config', '--volume', '/data-', own)
    const command = [...OCIv1.config.Entrypoint, ...OCIv1.config.Cmd]
    replica = spawn('buildah', [...store(), ...inside(`${data}:/data`), own, ...command], {
      detached: true,
      stdio: 'ignore',
    })
    await cipherlog('up')
    await cipherlog('namespaces', 'create', 'orders', '--machine', 'kv')
    await cipherlog('put', 'orders', 'order-42', '1999')
    expect(await cipherlog('get', 'orders', 'order-42')).toBe('1999')
    expect(await run('stat', '--format=%u', join(data, 'data'))).toBe(`${uid}`)
  },
  1_200_000,
)
