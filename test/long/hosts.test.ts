/**
 * Hosts with names, as docs/operating/deploy.md sets them up: its lines are run word for word. Each machine is a network namespace
 * with a folder. One name has an IPv6 address only, and one leads to a router before its host. `scp` copies between the folders.
 */
import { execFile, spawn, type ChildProcess } from 'node:child_process'
import { mkdir, mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { describeUnless } from '@cipherlog/testkit/skipping'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { Machines } from '../support/machines.ts'
import { codeBlocksOf } from '../support/manual.ts'
import { noNamespaces } from '../support/namespaces.ts'

const root = fileURLToPath(new URL('../../', import.meta.url))
const reason = noNamespaces()
/** Each runs about ten commands, which load their modules anew. */
const longTest = { timeout: 600_000 }
const nameOf = (host: number): string => `node${host}.example.org`

/** What the shell of a machine knows. */
const commands = `
cipherlog() { '${process.execPath}' '${root}packages/cli/bin/cipherlog.js' "$@"; }
scp() { cp -r "$2" "$(echo "$3" | sed 's,^node\\([1-4]\\).example.org:,../host\\1/,')"; }
`

interface Status {
  readonly leader: { readonly leaderId: string; readonly configuration: { readonly voters: readonly string[] } }
  readonly replicas: readonly {
    readonly peerId: string
    readonly api: string
    readonly own?: {
      readonly peers: readonly { readonly peerId: string; readonly connected: boolean; readonly voter: boolean }[]
    }
  }[]
}

describeUnless(reason)(`hosts of their own (in network namespaces)`, () => {
  let folder: string
  let machines: Machines
  const nodes = new Map<string, ChildProcess>()
  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'cipherlog-hosts-'))
    machines = new Machines({
      admin: { name: 'admin.example.org', family: 'ipv4' },
      host1: { name: nameOf(1), family: 'ipv4' },
      host2: { name: nameOf(2), family: 'ipv6' },
      host3: { name: nameOf(3), family: 'ipv4', forwardedPorts: [7443, 7543] },
      host4: { name: nameOf(4), family: 'ipv4' },
    })
    for (const name of ['admin', 'host1', 'host2', 'host3', 'host4']) await mkdir(join(folder, name))
  })
  afterAll(async () => {
    for (const machine of nodes.keys()) await stopNode(machine)
    machines.remove()
    await rm(folder, { recursive: true, force: true })
  })

  async function stopNode(machine: string): Promise<void> {
    const node = nodes.get(machine)!
    nodes.delete(machine)
    if (node.exitCode !== null || node.signalCode !== null) return
    const ended = new Promise((resolve) => node.once('exit', resolve))
    node.kill()
    await ended
  }

  async function shell(machine: string, line: string): Promise<string> {
    const env = { ...process.env, CIPHERLOG_PASSPHRASE: 'correct-horse' }
    const [program, ...words] = machines.on(machine)
    const options = { cwd: join(folder, machine), env }
    const { stdout } = await promisify(execFile)(program, [...words, 'bash', '-euc', `${commands}${line}`], options)
    return stdout
  }

  /** Starts a node in the foreground of its host, and waits until it says that it is up. */
  function startNode(machine: string, line: string): Promise<void> {
    const [, ...args] = line.split(' ')
    const [program, ...words] = machines.on(machine)
    const command = [...words, process.execPath, join(root, 'packages/server/bin/cipherlog-node.js'), ...args]
    const node = spawn(program, command, { cwd: join(folder, machine) })
    nodes.set(machine, node)
    let said = ''
    node.stderr.on('data', (chunk: Buffer) => (said += chunk.toString()))
    return new Promise((resolve, reject) => {
      node.stdout.on('data', (chunk: Buffer) => {
        if (chunk.includes('"event":"up"')) resolve()
      })
      node.once('exit', (code) => reject(new Error(`${machine} ended with ${code}: ${said}`)))
    })
  }

  /** Runs the first block of a section. @returns what each command printed the last time. */
  async function runLines(file: string, heading: string): Promise<Map<string, string>> {
    const [block] = await codeBlocksOf(`docs/operating/${file}`, heading)
    const answers = new Map<string, string>()
    for (const line of block!.code.trim().split('\n')) {
      const [, machine, command] = /^(\w+)\$ (.*)$/.exec(line)!
      if (command!.startsWith('cipherlog-node run ')) await startNode(machine!, command!)
      else answers.set(command!, await shell(machine!, command!))
    }
    return answers
  }

  const status = async () => JSON.parse(await shell('admin', 'cipherlog cluster status --json')) as Status

  /** Each of these hosts has a replica that is connected to all others. */
  async function expectAllConnected(hosts: readonly number[]): Promise<void> {
    const unconnected = async () => {
      const { replicas } = await status()
      expect(replicas.map(({ api }) => api).toSorted()).toEqual(hosts.map((host) => `https://${nameOf(host)}:7443`))
      return replicas.flatMap(({ peerId, own }) => {
        if (own === undefined) return [`${peerId} does not answer`]
        const others = own.peers.filter((peer) => peer.voter && peer.peerId !== peerId && !peer.connected)
        return others.map((peer) => `${peerId} lacks ${peer.peerId}`)
      })
    }
    await expect.poll(unconnected).toEqual([])
  }

  test(
    'the commands in docs/operating/deploy.md set up a cluster that stores and returns a value',
    longTest,
    async () => {
      const answers = await runLines('deploy.md', 'Three hosts')
      expect(answers.get('cipherlog get orders order-42')).toBe('{"total":1999}\n')
      expect(answers.get('cipherlog cluster status')).not.toContain('no answer')
      await expectAllConnected([1, 2, 3])
      // No key of a replica is left with the administrator.
      expect(await readdir(join(folder, 'admin/.cipherlog/hosts'))).toEqual([])
    },
  )

  test('the administrator transfers leadership, also to the host behind NAT', async () => {
    for (const host of [3, 2]) {
      const { peerId } = (await status()).replicas.find(({ api }) => api.includes(nameOf(host)))!
      expect(await shell('admin', `cipherlog cluster transfer ${peerId}`)).toMatch(`${peerId} leads`)
      await shell('admin', `cipherlog put orders led-by-${host} 1`)
    }
  })

  test('the commands of the manual add a fourth host, and replace one that has lost its disk', longTest, async () => {
    const added = await runLines('members.md', 'Add a replica')
    expect(added.get(`cipherlog cluster add --host ${nameOf(4)}`)).toMatch(
      /^Replica \w+ \(https:\/\/node4\.example\.org:7443\) takes part and votes/,
    )
    await expectAllConnected([1, 2, 3, 4])

    await stopNode('host3')
    await rm(join(folder, 'host3/cipherlog'), { recursive: true })
    const { peerId } = (await status()).replicas.find(({ api }) => api.includes(nameOf(3)))!
    const replace = `cipherlog cluster replace ${peerId} --host ${nameOf(3)}`
    await shell('admin', replace)
    await expect(shell('admin', replace)).rejects.toThrow('does not answer at node3.example.org:7543')
    await shell('admin', `scp -r .cipherlog/hosts/${nameOf(3)} ${nameOf(3)}:cipherlog`)
    await shell('admin', `rm -r .cipherlog/hosts/${nameOf(3)}`)
    await startNode('host3', 'cipherlog-node run --config cipherlog/node.toml')
    expect(await shell('admin', replace)).toContain(`in the place of ${peerId}`)
    await expectAllConnected([1, 2, 3, 4])
    expect(await shell('admin', 'cipherlog get orders order-42')).toBe('{"total":1999}\n')
    expect(await readdir(join(folder, 'admin/.cipherlog/hosts'))).toEqual([])
  })

  test('a node on its own host is backed up there, and a restore creates folders for hosts again', async () => {
    for (const machine of [...nodes.keys()]) await stopNode(machine)
    await shell('host2', 'cipherlog backup saved --node cipherlog')
    await shell('host2', 'mv saved ../admin/saved')
    await shell('admin', `cipherlog restore saved --yes --hosts ${nameOf(3)} --base-port 7443`)
    await shell('host3', 'mv cipherlog before')
    await shell('admin', `scp -r .cipherlog/hosts/1 ${nameOf(3)}:cipherlog`)
    await startNode('host3', 'cipherlog-node run --config cipherlog/node.toml')
    await shell('admin', 'cipherlog up')
    expect(await shell('admin', 'cipherlog get orders order-42')).toBe('{"total":1999}\n')
    expect(await shell('admin', 'cipherlog cluster status')).toContain(`https://${nameOf(3)}:7443`)
  })
})
