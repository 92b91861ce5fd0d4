/**
 * Links between nodes that a test can cut without any privilege: each node reaches each peer through a relay in this
 * process. A cut link drops everything, and neither side is notified.
 */
import { once } from 'node:events'
import { readFile, writeFile } from 'node:fs/promises'
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net'
import { peerIdOf, type NodeFiles } from '@cipherlog/cli/cluster'
import { parse, stringify } from 'smol-toml'

interface Link {
  /** The numbers of the node that connects, and of its peer. */
  readonly ends: readonly [number, number]
  readonly server: Server
  readonly sockets: Set<Socket>
  isCut: boolean
}

export class Relays {
  readonly #links: Link[] = []

  /** Replaces the addresses of peers in the configuration of a new cluster. */
  async prepare(nodes: readonly NodeFiles[]): Promise<void> {
    const ids = await Promise.all(nodes.map(peerIdOf))
    for (const { number, configFile } of nodes) {
      const config = parse(await readFile(configFile, 'utf8'))
      for (const peer of config['peers'] as { id: string; address: string }[]) {
        const ends = [number, nodes[ids.indexOf(peer.id)]!.number] as const
        peer.address = `127.0.0.1:${await this.#relay(ends, Number(peer.address.split(':')[1]))}`
      }
      await writeFile(configFile, stringify(config))
    }
  }

  /** Nothing passes between a node and its peers. Clients still reach it. */
  isolate(node: number): void {
    for (const link of this.#links) link.isCut ||= link.ends.includes(node)
  }

  /** All links work again. Connections that were cut have lost bytes, so they end. */
  heal(): void {
    for (const link of this.#links.filter(({ isCut }) => isCut)) {
      link.isCut = false
      for (const socket of link.sockets) socket.destroy()
    }
  }

  close(): void {
    for (const { server, sockets } of this.#links) {
      server.close()
      for (const socket of sockets) socket.destroy()
    }
  }

  /** @returns the port of a new relay to `port`. */
  async #relay(ends: Link['ends'], port: number): Promise<number> {
    const link: Link = { ends, server: createServer({ noDelay: true }), sockets: new Set(), isCut: false }
    const forward = (from: Socket, to: Socket): void => {
      link.sockets.add(from)
      from.on('data', (bytes) => link.isCut || to.write(bytes))
      // 'close' follows.
      from.on('error', () => {})
      from.on('close', () => {
        link.sockets.delete(from)
        if (!link.isCut) to.destroy()
      })
    }
    link.server.on('connection', (incoming) => {
      const outgoing = connect({ host: '127.0.0.1', port, noDelay: true })
      forward(incoming, outgoing)
      forward(outgoing, incoming)
    })
    this.#links.push(link)
    await once(link.server.listen(0, '127.0.0.1'), 'listening')
    return (link.server.address() as AddressInfo).port
  }
}
