/** A real nginx on loopback, with the configuration of docs/operating/proxies.md. */
import { execFile, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { onTestFinished } from 'vitest'
import { freePorts } from '../../packages/server/src/host/net/listen.ts'
import { codeBlocksOf } from './manual.ts'

/** It ends with the test. @param upstreams - for each of its addresses, the nodes behind it. */
export async function startNginx(directive: 'grpc_pass' | 'proxy_pass', upstreams: readonly (readonly string[])[]) {
  if (spawnSync('nginx', ['-v']).error !== undefined)
    throw new Error('This test needs nginx in PATH: run `apt-get install nginx`, which puts it in /usr/sbin.')
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-nginx-'))
  const request = 'req -x509 -newkey rsa:2048 -nodes -subj /CN=proxy -addext subjectAltName=IP:127.0.0.1'
  await promisify(execFile)('openssl', `${request} -keyout cipherlog.key -out cipherlog.crt`.split(' '), {
    cwd: folder,
  })
  const [whole, location] = (await codeBlocksOf('docs/operating/proxies.md')).map(({ code }) => code)
  const documented = directive === 'grpc_pass' ? whole! : whole!.replace(/ +location [^}]+\}\n/, location!)
  const ports = await freePorts(upstreams.length)
  const servers = upstreams.map((nodes, i) =>
    documented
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
    `daemon off; master_process off; pid ${folder}/pid; error_log stderr notice; events {}
    http { access_log off; ${paths.join(' ')} ${servers.join('\n')} }`,
  )
  const nginx = spawn('nginx', ['-e', 'stderr', '-c', file], { stdio: ['ignore', 'ignore', 'pipe'] })
  const exited = once(nginx, 'exit')
  onTestFinished(async () => {
    nginx.kill('SIGKILL')
    await exited
    await rm(folder, { recursive: true, force: true })
  })
  await new Promise<void>((resolve, reject) => {
    let log = ''
    nginx.stderr.on('data', (text) => (log += text).includes('nginx/') && resolve())
    nginx.on('exit', () => reject(new Error(log)))
  })
  const ca = await readFile(join(folder, 'cipherlog.crt'), 'utf8')
  return { endpoints: ports.map((port) => `https://127.0.0.1:${port}`), tls: { kind: 'ca', ca } as const }
}
