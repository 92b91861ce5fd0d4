/**
 * Machines with host names, each in a network namespace of its own: some on a public network, and some behind a router
 * that translates addresses. They reach nothing else. Needs root, iproute2 and nftables; `remove()` takes everything away.
 *
 * `ip netns exec` gives each machine the files of `/etc/netns/<name>` as its own `/etc`.
 */
import { execFileSync } from 'node:child_process'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

/** Where a machine is. */
export interface Place {
  /** The name by which the others know it. */
  readonly name: string
  /** Which addresses the name has for the others. */
  readonly family: 'ipv4' | 'ipv6'
  /** It has no address of its own in the public network. Its router forwards these ports. */
  readonly forwardedPorts?: readonly number[]
}

const etc = '/etc/netns'

function run(program: string, words: readonly string[], input = ''): void {
  try {
    execFileSync(program, words, { input, stdio: ['pipe', 'ignore', 'pipe'] })
  } catch (error) {
    const said = (error as { stderr?: Buffer }).stderr?.toString().trim() ?? ''
    throw new Error(`${program} ${words.join(' ')}: ${said}`, { cause: error })
  }
}
const ip = (...words: readonly string[]): void => run('ip', words)

export class Machines {
  readonly #prefix = `cm${process.pid}-`
  readonly #places: ReadonlyMap<string, Place>
  readonly #made: string[] = []

  /** @param places - by the name that tests use. */
  constructor(places: Readonly<Record<string, Place>>) {
    this.#places = new Map(Object.entries(places))
    try {
      this.#make('net')
      ip('-n', this.#space('net'), 'link', 'add', 'bridge', 'type', 'bridge')
      ip('-n', this.#space('net'), 'link', 'set', 'bridge', 'up')
      for (const [i, machine] of [...this.#places.keys()].entries()) this.#place(machine, i + 1)
    } catch (error) {
      this.remove()
      throw error
    }
  }

  #space(machine: string): string {
    return `${this.#prefix}${machine}`
  }

  #make(machine: string): void {
    const space = this.#space(machine)
    this.#made.push(space)
    ip('netns', 'add', space)
    ip('-n', space, 'link', 'set', 'lo', 'up')
  }

  #place(machine: string, number: number): void {
    this.#make(machine)
    const { forwardedPorts } = this.#places.get(machine)!
    if (forwardedPorts === undefined) this.#connect(machine, 'net', number)
    else this.#placeBehindRouter(machine, number, forwardedPorts)
    this.#writeNames(machine)
  }

  /** Gives a machine its public addresses. @param to - whose bridge it is connected to. */
  #connect(machine: string, to: string, number: number): void {
    const [space, other] = [this.#space(machine), this.#space(to)]
    ip('-n', space, 'link', 'add', 'public', 'type', 'veth', 'peer', 'name', `port${number}`, 'netns', other)
    ip('-n', other, 'link', 'set', `port${number}`, 'master', 'bridge', 'up')
    this.#address(space, 'public', [`198.18.0.${number}/24`, `fd18::${number}/64`])
  }

  #address(space: string, device: string, addresses: readonly string[]): void {
    for (const address of addresses) {
      // Without `nodad` an IPv6 address cannot be used for a second.
      ip('-n', space, 'addr', 'add', address, 'dev', device, ...(address.includes(':') ? ['nodad'] : []))
    }
    ip('-n', space, 'link', 'set', device, 'up')
  }

  #placeBehindRouter(machine: string, number: number, ports: readonly number[]): void {
    const router = `${machine}-router`
    this.#make(router)
    this.#connect(router, 'net', number)
    const [space, outside] = [this.#space(machine), this.#space(router)]
    ip('-n', space, 'link', 'add', 'home', 'type', 'veth', 'peer', 'name', 'home', 'netns', outside)
    this.#address(outside, 'home', ['192.168.7.1/24', 'fd07::1/64'])
    this.#address(space, 'home', ['192.168.7.2/24', 'fd07::2/64'])
    ip('-n', space, 'route', 'add', 'default', 'via', '192.168.7.1')
    ip('-n', space, '-6', 'route', 'add', 'default', 'via', 'fd07::1')
    this.#on(router, 'sysctl', ['-q', '-w', 'net.ipv4.ip_forward=1', 'net.ipv6.conf.all.forwarding=1'])
    const rules = `table inet nat {
      chain in { type nat hook prerouting priority dstnat; iifname public meta nfproto ipv4 tcp dport { ${ports.join(', ')} } dnat ip to 192.168.7.2; }
      chain out { type nat hook postrouting priority srcnat; oifname public masquerade; }
    }`
    this.#on(router, 'nft', ['-f', '-'], rules)
  }

  /** A machine knows itself by its loopback address, as most installers of Linux write it. */
  #writeNames(machine: string): void {
    const names = [...this.#places].map(([other, { name, family }], i) => {
      if (other === machine) return `127.0.1.1 ${name}`
      return `${family === 'ipv4' ? '198.18.0.' : 'fd18::'}${i + 1} ${name}`
    })
    const folder = join(etc, this.#space(machine))
    mkdirSync(folder, { recursive: true })
    writeFileSync(join(folder, 'hosts'), ['127.0.0.1 localhost', '::1 localhost', ...names, ''].join('\n'))
    // No name server listens there, so lookups fail at once.
    writeFileSync(join(folder, 'resolv.conf'), 'nameserver 127.0.0.1\n')
  }

  #on(machine: string, program: string, words: readonly string[], input?: string): void {
    run('ip', ['netns', 'exec', this.#space(machine), program, ...words], input)
  }

  /** The command prefix that runs a program on a machine. The program gets the process id of this command. */
  on(machine: string): readonly [string, ...string[]] {
    return ['ip', 'netns', 'exec', this.#space(machine)]
  }

  /** Call it once the processes have ended. */
  remove(): void {
    const problems: unknown[] = []
    for (const space of this.#made.splice(0)) {
      try {
        ip('netns', 'delete', space)
      } catch (error) {
        problems.push(error)
      }
      rmSync(join(etc, space), { recursive: true, force: true })
    }
    if (problems.length > 0) throw new AggregateError(problems, 'network namespaces are left behind')
  }
}
