/** A cluster's folder with its nodes, the command `cipherlog`, and handles of the SDK. */
import { cpSync, existsSync } from 'node:fs'
import { join } from 'node:path'
import { Readable, Writable } from 'node:stream'
import { run } from '@cipherlog/cli'
import { createCluster, listNodes, readProfile, registerOwnClient, type NodeFiles } from '@cipherlog/cluster'
import { Cipherlog, inMemory } from '@cipherlog/client'
import { giveToAll } from '@cipherlog/client/ceremony'
import { Operator } from '@cipherlog/operator'
import { toHex } from '@cipherlog/core'
import { risingCircuit, risingFile } from '@cipherlog/testkit/rising-rule'
import { randomOf } from '../../../packages/testkit/src/simulation/world/blueprint.ts'
import { Prng } from '../../../packages/testkit/src/prng.ts'
import { riseMax, ruledNamespace } from '../model.ts'
import type { Ending, Host } from './hosts.ts'
import { killAfter } from './killing.ts'
import { isRunning, runningNodes, runNodesOn, startNode, stopNode } from './running-nodes.ts'
import { bundleCacheBytesMax } from './small-caches.ts'
import { prover } from './stand-in-circuits.ts'
import { Wire } from './wire.ts'

export interface Shape {
  readonly nodes: number
  /** Default: the newest rules. */
  readonly rules?: number
}

export interface Interruption {
  /** The command is killed after this many changes of files and requests, and is then run again. */
  readonly killedAfter?: number | undefined
}

interface Ran<T> {
  /** The last line of the output. */
  readonly result: T
  /** Everything that the command has printed. */
  readonly text: string
}

/** Hours for which namespaces keep old content at first. */
export const retention = { prices: 0, recent: 1, sorted: 72 }

export const passphrase = 'correct-horse'

/** The copy of the operator's keyring from before the cluster first ran. */
export const firstKeyringOf = (directory: string): string => `${directory}.first-keyring`

/** The first words of the command lines that have ended with 0 in this process. */
export const commandLines = new Set<string>()

export class Cluster {
  readonly wire = new Wire()
  readonly directory: string
  readonly shape: Shape
  readonly host: Host
  /** Called with everything that a command has printed, and with its cluster directory, if it has ended with 0. */
  onOutput: (text: string, directory: string) => void = () => undefined
  readonly #handles = new Set<Cipherlog>()

  /** @param onFailure - called if a node ends by itself. */
  constructor(host: Host, directory: string, shape: Shape, onFailure: (error: unknown) => void) {
    this.host = host
    this.directory = directory
    this.shape = shape
    runNodesOn(host, onFailure)
  }

  nodes(): Promise<NodeFiles[]> {
    return listNodes(this.directory)
  }

  /** Starts the nodes that do not run. */
  async start(directory = this.directory): Promise<void> {
    await Promise.all((await listNodes(directory)).filter((files) => !isRunning(files)).map(startNode))
  }

  /** @param nodes - default: all nodes. */
  async stop(how: Ending = 'stop', nodes: readonly NodeFiles[] = runningNodes()): Promise<void> {
    await Promise.all(nodes.map((files) => stopNode(files, how)))
  }

  /** A program that has just started. */
  async open(directory = this.directory, dial = this.wire.dial): Promise<Cipherlog> {
    // Another client's folder may name only nodes that have left. The manual says to give it the new addresses.
    const own = (await readProfile(directory)).endpoints
    const present = existsSync(join(directory, 'nodes')) ? own : (await readProfile(this.directory)).endpoints
    const log = await Cipherlog.open(directory, {
      endpoints: own.some((each) => present.includes(each)) ? own : present,
      passphrase,
      memory: inMemory(),
      prover,
      dial,
      bundleCacheBytesMax: bundleCacheBytesMax(),
    })
    this.#handles.add(log)
    return log
  }

  /** A program without a folder, which is given the present addresses. */
  async openSecret(secret: string): Promise<Cipherlog> {
    const { endpoints } = await readProfile(this.directory)
    const log = await Cipherlog.fromSecret(secret, { endpoints, memory: inMemory(), dial: this.wire.dial })
    this.#handles.add(log)
    return log
  }

  /** @param logs - default: all handles. */
  async close(logs: readonly Cipherlog[] = [...this.#handles]): Promise<void> {
    for (const log of logs) if (this.#handles.delete(log)) await log.close()
  }

  /** Runs a command with `--json`. @returns its last line. @throws if it does not end with 0. */
  async command<T = unknown>(...words: string[]): Promise<T> {
    return (await this.run<T>({}, ...words)).result
  }

  /** As {@link Cluster.command}. A command that is killed before its end is run again, and must then end with 0. */
  async run<T = unknown>({ killedAfter }: Interruption, ...words: string[]): Promise<Ran<T>> {
    const once = () => this.#run<T>(words)
    const ran = (killedAfter === undefined ? undefined : await killAfter(killedAfter, once)) ?? (await once())
    const isElsewhere = words[0] === '--dir'
    commandLines.add(words.slice(isElsewhere ? 2 : 0, isElsewhere ? 5 : 3).join(' '))
    this.onOutput(ran.text, isElsewhere ? words[1]! : this.directory)
    return ran
  }

  /** Runs a command that may be refused. */
  async attempt(...words: string[]): Promise<{ readonly code: number; readonly text: string }> {
    return this.#run(words, 'any')
  }

  /** The findings of `doctor`, which ends with 1 if it has any advice. */
  async findings(): Promise<readonly { readonly code: string }[]> {
    return (await this.#run<{ findings: { code: string }[] }>(['doctor'], [0, 1])).result.findings
  }

  async #run<T>(words: readonly string[], codes: readonly number[] | 'any' = [0]): Promise<Ran<T> & { code: number }> {
    const printed = { stdout: '', stderr: '' }
    const into = (name: keyof typeof printed) =>
      new Writable({ write: (chunk, _, done) => ((printed[name] += chunk), done()) })
    const code = await run([...(words.includes('--dir') ? [] : ['--dir', this.directory]), '--json', ...words], {
      stdin: Readable.from([]),
      stdout: into('stdout'),
      stderr: into('stderr'),
      env: Object.fromEntries(['', 'NEW_', 'KIT_'].map((kind) => [`CIPHERLOG_${kind}PASSPHRASE`, passphrase])),
      stopSignal: () => new AbortController().signal,
    })
    const text = `${printed.stderr}${printed.stdout}`.trim()
    // A backup compares the digests that the replicas have signed with its replay, and only warns of a difference.
    if ((codes !== 'any' && !codes.includes(code)) || text.includes('has signed another state'))
      throw new Error(`cipherlog ${words.join(' ')} ended with ${code}: ${text}`.slice(0, 1500))
    return { result: JSON.parse(printed.stdout.trim().split('\n').at(-1) || 'null') as T, text, code }
  }
}

/** Registers the stand-in for an application's circuit, and creates its namespace under the keyset of `people`. */
export async function createRuledNamespace(cluster: Cluster, admin: Cipherlog): Promise<void> {
  const { registry } = await admin.view.refresh()
  await new Operator(admin).submit({ type: 'setRules', rulesVersion: registry.rulesVersion, circuits: [risingCircuit] })
  await giveToAll(admin.replicas.nodeRoutes, risingFile)
  const rule = ['--circuit', risingCircuit.id, '--parameter', String(riseMax)]
  const keyset = toHex(registry.namespace('people')!.keyset)
  await cluster.command('namespaces', 'create', ruledNamespace, '--machine', 'kv', '--keyset', keyset, '--yes', ...rule)
}

const templates = new Map<string, Promise<{ readonly directory: string; readonly stoppedAt: number }>>()

/** Copies a stopped cluster that has its namespaces into `directory`. It is made once for each shape. */
export async function copyTemplate(host: Host, scratch: string, shape: Shape, directory: string): Promise<void> {
  const name = `template-${shape.nodes}-${shape.rules ?? 'newest'}`
  if (!templates.has(name)) templates.set(name, makeTemplate(host, join(scratch, name), shape))
  const template = await templates.get(name)!
  cpSync(template.directory, directory, { recursive: true })
  cpSync(firstKeyringOf(template.directory), firstKeyringOf(directory))
  host.begin(template.stoppedAt + 1000)
}

async function makeTemplate(host: Host, directory: string, shape: Shape) {
  await createCluster(directory, {
    name: 'example.test/model',
    mode: 'development',
    nodes: shape.nodes,
    passphrase,
    logN: 14,
    ...(shape.rules === undefined ? {} : { rulesVersion: shape.rules }),
    // With the same name key, a name is in the same group each time that a seed runs.
    random: randomOf(new Prng(1)),
  })
  cpSync(join(directory, 'me.keyring'), firstKeyringOf(directory))
  const cluster = new Cluster(host, directory, shape, (error) => {
    throw error
  })
  await cluster.start()
  await registerOwnClient(await cluster.open())
  await cluster.close()
  const create = (name: string, machine: string, ...more: string[]) =>
    cluster.command<{ keyset: string }>('namespaces', 'create', name, '--machine', machine, ...more)
  const first = ['--keyset', (await create('people', 'kv')).keyset]
  const kept = ['--keep', `${retention.sorted}h`]
  const second = ['--keyset', (await create('sorted', 'kv', '--ordered', '--read', 'granted', ...kept)).keyset]
  await create('events', 'log', ...first)
  await create('notes', 'kv', ...first)
  await create('offsets', 'kv', ...second)
  await create('prices', 'kv', '--keep', 'newest', ...second)
  await create('recent', 'log', '--keep', `${retention.recent}h`, ...second)
  const amounts = ['--keyset', (await create('revenue', 'counter', '--circuit', 'sealed-amount-32')).keyset]
  // Under the newest rules this one has range proofs.
  await create('usage', 'counter', ...amounts)
  if (shape.rules === undefined) await createRuledNamespace(cluster, await cluster.open())
  await cluster.close()
  await cluster.stop()
  return { directory, stoppedAt: Date.now() }
}
