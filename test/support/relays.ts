/**
 * Links between nodes that a test can cut without any privilege: each node reaches each peer through a relay in this
 * process. A cut link drops everything, and neither side is notified.
 */
import { once } from 'node:events'
import { readFile, writeFile } from 'node:fs/promises'
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net'
import { peerIdOf, type NodeFiles } from '@cipherlog/cluster'
import { parse, stringify } from 'smol-toml'

/** Whether the first bytes of a connection show that this node has made it. */
type IsFrom = (bytes: Buffer, node: number) => boolean

export class Relays {
  readonly #servers: Server[] = []
  /** Each with a function that tells whether its link is cut. */
  readonly #sockets = new Map<Socket, () => boolean>()
  #isolated: readonly number[] = []

  /** Replaces the addresses of peers in the configuration of a new cluster. */
  async prepare(nodes: readonly NodeFiles[]): Promise<void> {
    const ids = await Promise.all(nodes.map(peerIdOf))
    for (const { number, configFile } of nodes) {
      const config = parse(await readFile(configFile, 'utf8'))
      for (const peer of config['peers'] as { id: string; address: string }[]) {
        const ends = [number, nodes[ids.indexOf(peer.id)]!.number] as const
        peer.address = `127.0.0.1:${await this.add(ends, Number(peer.address.split(':')[1]))}`
      }
      await writeFile(configFile, stringify(config))
    }
  }

  /** Nothing passes between a node and its peers. Clients still reach it. */
  isolate(node: number): void {
    this.#isolated = [...this.#isolated, node]
  }

  /** All links work again. Connections that were cut have lost bytes, so they end. */
  heal(): void {
    for (const [socket, isCut] of this.#sockets) if (isCut()) socket.destroy()
    this.#isolated = []
  }

  close(): void {
    for (const server of this.#servers) server.close()
    for (const socket of this.#sockets.keys()) socket.destroy()
  }

  /**
   * @param ends - the nodes that all of its connections belong to.
   * @param isFrom - for a relay that several nodes dial.
   * @returns the port of a new relay to `port`.
   */
  async add(ends: readonly number[], port: number, isFrom: IsFrom = () => false): Promise<number> {
    const server = createServer({ noDelay: true }, (incoming) => {
      const outgoing = connect({ host: '127.0.0.1', port, noDelay: true })
      let first: Buffer = Buffer.alloc(0)
      incoming.once('data', (bytes: Buffer) => (first = bytes))
      const isCut = (): boolean => this.#isolated.some((node) => ends.includes(node) || isFrom(first, node))
      this.#forward(incoming, outgoing, isCut)
      this.#forward(outgoing, incoming, isCut)
    })
    this.#servers.push(server)
    await once(server.listen(0, '127.0.0.1'), 'listening')
    return (server.address() as AddressInfo).port
  }

  #forward(from: Socket, to: Socket, isCut: () => boolean): void {
    this.#sockets.set(from, isCut)
    from.on('data', (bytes) => isCut() || to.write(bytes))
    // 'close' follows.
    from.on('error', () => {})
    from.on('close', () => {
      this.#sockets.delete(from)
      if (!isCut()) to.destroy()
    })
  }
}
