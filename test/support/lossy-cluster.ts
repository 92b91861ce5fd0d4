/** A cluster of real nodes that a test runs with the commands, and whose values it can destroy on disk. */
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import { Cipherlog, inMemory } from '@cipherlog/client'
import { listGroups } from '@cipherlog/operator'
import { listNodes, peerIdOf } from '@cipherlog/cluster'
import { expect, onTestFinished } from 'vitest'
import type { ClusterLosses } from '../../packages/cluster/src/losses.ts'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { placeOf } from '../../packages/testkit/src/simulation/zeros/body-record.ts'
import { passphrase } from '../integration/processes.ts'
import { unpackData } from '../released/releases.ts'
import { quickenKeyring } from './quick-keyring.ts'

/** A cluster that has not started yet. */
export async function clusterOf(nodes: number, ...initOptions: string[]) {
  const cluster = emptyFolder()
  await cluster.cipherlog('init', '--nodes', String(nodes), '--base-port', '0', ...initOptions)
  await quickenKeyring(cluster.directory, passphrase)
  return cluster
}

/** The stopped cluster in a folder of test/released, with its `expected.json`. */
export async function storedCluster<Expected>(name: string) {
  const cluster = emptyFolder()
  const directory = join(import.meta.dirname, '../released', name)
  await unpackData({ directory }, cluster.folder)
  // The log has the former ports of replacements, so the settings must override them. The end of an id counts replacements.
  const nodes = await listNodes(cluster.directory)
  const ids = await Promise.all(nodes.map(peerIdOf))
  const current = (id: string): string => ids.find((each) => each.startsWith(id.slice(0, 24)))!
  for (const { configFile } of nodes) {
    const settings = fs
      .readFileSync(configFile, 'utf8')
      .replaceAll(/(?<=^id = ")\w+/gm, current)
      .replace(/^\[listen\]\napi = "(.*)"\n(peers = .*)\n/m, '$&\n[advertise]\napi = "https://$1"\n$2\n')
    fs.writeFileSync(configFile, settings)
  }
  return { ...cluster, expected: JSON.parse(fs.readFileSync(join(directory, 'expected.json'), 'utf8')) as Expected }
}

function emptyFolder() {
  const folder = fs.mkdtempSync(join(tmpdir(), 'cipherlog-lost-values-'))
  const directory = join(folder, 'cluster')
  const env = {
    CIPHERLOG_PASSPHRASE: passphrase,
    CIPHERLOG_NEW_PASSPHRASE: passphrase,
    XDG_CACHE_HOME: join(folder, 'cache'),
  }
  const ofNode = (node: number | string, ...path: string[]): string => join(directory, 'nodes', String(node), ...path)
  async function attempt(...words: string[]) {
    const io = testIo(env)
    return { code: await run(['--dir', directory, ...words], io), out: io.out(), err: io.err() }
  }
  async function cipherlog(...words: string[]): Promise<string> {
    const { code, out, err } = await attempt(...words)
    expect(code, `${words.join(' ')}: ${err}`).toBe(0)
    return out
  }
  onTestFinished(async () => {
    await attempt('down')
    fs.rmSync(folder, { recursive: true })
  })
  function trailOf(node: number, group: string, generation: number): string {
    if (!/^0+$/.test(group)) return ofNode(node, 'data/groups', group, 'trail')
    const older = ofNode(node, `data/trail-${generation}`)
    return fs.existsSync(older) ? older : ofNode(node, 'data/trail')
  }
  /** The bytes of a leaf's bodies on a node. */
  function bodyAt(node: number, position: string) {
    const { group, generation, leaf } = placeOf(position)
    const file = join(trailOf(node, group, generation), 'tile/body', String(leaf >> 8).padStart(3, '0'))
    const pack = fs.readFileSync(file)
    const offset = pack.readUInt32BE(8 * (leaf % 256))
    const bytes = pack.subarray(offset, offset + pack.readUInt32BE(8 * (leaf % 256) + 4))
    const overwrite = (other: Uint8Array = Buffer.alloc(bytes.length), skipped = 0): void => {
      const handle = fs.openSync(file, 'r+')
      fs.writeSync(handle, other, 0, other.length, offset + skipped)
      fs.closeSync(handle)
    }
    return { bytes, isZeros: bytes.every((byte) => byte === 0), overwrite }
  }
  const open = () => Cipherlog.open(directory, { passphrase, memory: inMemory() })
  return {
    ...{ folder, directory, env, ofNode, attempt, cipherlog, bodyAt, open },
    async split(at: string): Promise<void> {
      await using log = await open()
      const { group } = (await listGroups(log)).find(({ successors }) => successors.length === 0)!
      await cipherlog('cluster', 'groups', 'split', group, '--at', at)
    },
    async losses() {
      const { code, out } = await attempt('--json', 'cluster', 'losses')
      const { losses } = JSON.parse(out) as ClusterLosses
      return {
        code,
        losses,
        positions: losses.flatMap(({ origin, positions }) => positions.map((each) => `${origin}#${each}`)),
      }
    },
    async finding(wanted: string) {
      const { findings } = JSON.parse((await attempt('--json', 'doctor')).out) as { findings: { code: string }[] }
      return findings.find(({ code }) => code === wanted)
    },
  }
}

/** One node with the `log` namespace `events` and the `kv` namespace `orders`. */
export async function runningNode() {
  const cluster = await clusterOf(1)
  const { folder, directory, cipherlog, open, bodyAt, losses } = cluster
  await cipherlog('up', '--detach')
  await cipherlog('namespaces', 'create', 'events', '--machine', 'log')
  await cipherlog('namespaces', 'create', 'orders', '--machine', 'kv')
  return {
    ...cluster,
    series: join(folder, 'series'),
    async use<T>(work: (log: Awaited<ReturnType<typeof open>>) => Promise<T>): Promise<T> {
      await using log = await open()
      return await work(log)
    },
    /** Flips a bit in each of these values on the only node. @returns what `accept-loss` has warned of. */
    async loseAndAccept(...positions: string[]): Promise<string> {
      await cipherlog('down')
      for (const position of positions) {
        const { bytes, overwrite } = bodyAt(1, position)
        overwrite(Uint8Array.of(bytes[5]! ^ 1), 5)
      }
      for (const marker of fs.globSync(join(directory, '**/trail-open'))) fs.rmSync(marker)
      await cipherlog('up', '--detach')
      const names = (await losses()).losses.map(({ name }) => name)
      const { code, err } = await cluster.attempt('cluster', 'accept-loss', ...names)
      expect(code).toBe(0)
      return err
    },
  }
}
