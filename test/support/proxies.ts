/** A real nginx or HAProxy on loopback, with the configuration in the folder `deploy`. */
import { execFile, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { eventually } from '@cipherlog/testkit/eventually'
import { expect, onTestFinished } from 'vitest'
import { freePorts } from '../../packages/server/src/host/net/listen.ts'

async function createFolder(program: string): Promise<string> {
  if (spawnSync(program, ['-v']).error !== undefined)
    throw new Error(
      `This test needs ${program} in PATH: run \`apt-get install ${program}\`, which puts it in /usr/sbin.`,
    )
  const folder = await mkdtemp(join(tmpdir(), `cipherlog-${program}-`))
  const request = 'req -x509 -newkey rsa:2048 -nodes -subj /CN=proxy -addext subjectAltName=IP:127.0.0.1'
  await promisify(execFile)('openssl', `${request} -keyout cipherlog.key -out cipherlog.crt`.split(' '), {
    cwd: folder,
  })
  return folder
}

async function documented(file: string, idle: string): Promise<string> {
  const text = await readFile(new URL(`../../deploy/${file}`, import.meta.url), 'utf8')
  expect(text, file).toContain(' 1h')
  return text.replaceAll(' 1h', ` ${idle}`)
}

/**
 * It ends with the test.
 * @param upstreams - for each of its addresses, the nodes behind it.
 * @param idle - the time after which it ends an idle stream.
 */
export async function startNginx(
  directive: 'grpc_pass' | 'proxy_pass',
  upstreams: readonly (readonly string[])[],
  idle = '1h',
) {
  const folder = await createFolder('nginx')
  const whole = await documented('nginx.conf', idle)
  // The file has the location for proxy_pass as a comment.
  const location = /^ +# location [^}]+\}\n/m.exec(whole)![0].replaceAll('# ', '')
  const chosen = directive === 'grpc_pass' ? whole : whole.replace(/^ +location [^}]+\}\n/m, location)
  const ports = await freePorts(upstreams.length)
  const servers = upstreams.map((nodes, i) =>
    chosen
      .replace(/( +server 10\.\S+\n)+/, nodes.map((url) => `server ${new URL(url).host};\n`).join(''))
      .replace('listen 443', `listen 127.0.0.1:${ports[i]!}`)
      .replaceAll(/(upstream |:\/\/)cipherlog/g, `$1cipherlog${i}`)
      .replaceAll('/etc/nginx', folder),
  )
  const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    (name) => `${name}_temp_path ${folder}/${name};`,
  )
  const file = join(folder, 'nginx.conf')
  await writeFile(
    file,
    `daemon off; master_process off; pid ${folder}/pid; error_log stderr; events { worker_connections 16384; }
    http { access_log off; ${paths.join(' ')} ${servers.join('\n')} }`,
  )
  return run('nginx', ['-e', 'stderr', '-c', file], folder, ports)
}

/** As {@link startNginx}, with one address for all nodes. */
export async function startHaproxy(nodes: readonly string[], idle = '1h') {
  const folder = await createFolder('haproxy')
  const pem = await Promise.all(['crt', 'key'].map((kind) => readFile(join(folder, `cipherlog.${kind}`), 'utf8')))
  await writeFile(join(folder, 'cipherlog.pem'), pem.join(''))
  const ports = await freePorts(1)
  const file = join(folder, 'haproxy.cfg')
  const text = (await documented('haproxy.cfg', idle))
    .replace(/( +server node.*\n)+/, nodes.map((url, i) => `server node${i} ${new URL(url).host}\n`).join(''))
    .replace('bind :443', `bind 127.0.0.1:${ports[0]!}`)
    .replace('/etc/haproxy', folder)
  await writeFile(file, text)
  return run('haproxy', ['-db', '-f', file], folder, ports)
}

async function run(program: string, args: readonly string[], folder: string, ports: readonly number[]) {
  const proxy = spawn(program, args, { stdio: ['ignore', 'ignore', 'pipe'] })
  const exited = once(proxy, 'close')
  onTestFinished(async () => {
    proxy.kill('SIGKILL')
    await exited
    await rm(folder, { recursive: true, force: true })
  })
  let log = ''
  proxy.stderr.on('data', (text) => (log += text))
  for (const port of ports) {
    const listening = eventually(async () => {
      const socket = connect(port, '127.0.0.1')
      await once(socket, 'connect').finally(() => socket.destroy())
    })
    await Promise.race([listening, exited.then(() => Promise.reject(new Error(log)))])
  }
  const ca = await readFile(join(folder, 'cipherlog.crt'), 'utf8')
  return { endpoints: ports.map((port) => `https://127.0.0.1:${port}`), tls: { kind: 'ca', ca } as const }
}
