/**
 * Stopped clusters of three nodes with a long history and little live data. The third node has never run.
 *
 * Sealing and sending a million puts one by one would take longer than the bench. So the SDK writes each name once, and its
 * bundles are then signed again under later sequence numbers and handed straight to the leader, which runs in this process.
 * At the end the SDK replaces these values, which no reader could open.
 */
import { existsSync } from 'node:fs'
import { appendFile, mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { connectAs, createCluster, listNodes, registerOwnClient, startNodeProcess } from '@cipherlog/cluster'
import { inMemory, type Cipherlog } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { decode, encode, systemRandom } from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { signLabelled } from '@cipherlog/crypto/signature'
import { commandBundle, entryKinds, signedCommandBundle, suites, type CommandBundle } from '@cipherlog/format'
import { createLogger, loadConfig, nodeVersion, startNode, type RunningNode } from '@cipherlog/server'
import { encodeEntry } from '../../packages/server/src/pipeline/apply/log-entries.ts'
import { admit } from '../../packages/server/src/pipeline/propose/admission.ts'
import { alone, type BenchContext } from '../bench.ts'
import { checkValue, nameOf, repeat, valueOf } from '../size/records.ts'
import { passphrase } from '../size/software.ts'

export const valueBytes = 256
/** In each of the two `kv` namespaces. */
export const liveNames = 100
/** Each has a third of the history. Retention drops the old values of `prices`, and all of `events`. */
const namespaces = [
  { name: 'notes', machine: 'kv' },
  { name: 'prices', machine: 'kv', retention: { keepMs: 0 } },
  { name: 'events', machine: 'log', retention: { keepMs: 1000 } },
] as const
/** It is written before the history, and never replaced. */
export const oldestName = 'oldest'
const proposalsAtOnce = 256

interface Template {
  readonly bundle: CommandBundle
  readonly body: Uint8Array
}

/** The folder of a cluster with that many old leaves. It is made unless `--out` has kept it from an earlier run. */
export async function historyOf(leaves: number, context: BenchContext): Promise<string> {
  const parent = context.choices.out ?? context.folder
  const folder = join(parent, `history-${nodeVersion}-${leaves}`)
  if (existsSync(folder)) return folder
  const unfinished = `${folder}.part`
  await rm(unfinished, { recursive: true, force: true })
  await mkdir(parent, { recursive: true })
  await alone(context, (own) => write(unfinished, leaves, own))
  await rename(unfinished, folder)
  return folder
}

async function write(directory: string, leaves: number, context: BenchContext): Promise<void> {
  const { scope, say } = context
  say(`writing a history of ${leaves} leaves`)
  // Releases open this history too.
  const profile = await createCluster(directory, {
    name: 'history.example',
    nodes: 3,
    passphrase,
    logN: 14,
    rulesVersion: 5,
  })
  // The library of 0.6.0 looks for the keys of a node under their former name.
  for (const { keysFile, configFile } of await listNodes(directory)) {
    await rename(keysFile, keysFile.replace(/\.pem$/, ''))
    await writeFile(configFile, (await readFile(configFile, 'utf8')).replace('node.keys.pem', 'node.keys'))
  }
  const nodes = await listNodes(directory)
  for (const { configFile } of nodes) await appendFile(configFile, '\n[storage]\nscrub_bytes_per_second = 0\n')
  // The second node waits so long for a leader that the first one always leads.
  const follower = await startNodeProcess(nodes[1]!, {
    startWith: () => ['env', 'CIPHERLOG_TUNING_ELECTION_TICKS=600'],
  })
  scope.defer(() => follower.stop())
  const { config } = await loadConfig({
    file: nodes[0]!.configFile,
    env: { CIPHERLOG_TUNING_ELECTION_TICKS: '30' },
    flags: {},
  })
  let isCopying = false
  const leader = await startNode(config, {
    logger: createLogger({ level: 'silent', pretty: false }),
    // Admission takes a bundle only once the one before it is applied. Both nodes still check each copy when they apply it.
    admit: (ledger, verifier, proposal, ...rest) =>
      isCopying
        ? Promise.resolve({ outcome: 'admitted', payload: encodeEntry(proposal) })
        : admit(ledger, verifier, proposal, ...rest),
  })
  scope.defer(() => leader.stop())
  const connect = async (): Promise<Cipherlog> => {
    const log = await connectAs(profile, passphrase, { memory: inMemory() })
    scope.defer(() => log.close())
    return log
  }

  const log = await connect()
  await registerOwnClient(log)
  const operator = new Operator(log)
  const suite = suites.hpkeXwing
  const { keyset } = await operator.createKeyset({ suite, readers: [log.keyring] })
  for (const namespace of namespaces) await operator.createNamespace({ ...namespace, suite, keyset })
  await log.kv('notes').put(oldestName, valueOf(oldestName, valueBytes))

  // The copies use up the session of this handle.
  const writer = await connect()
  const templates = await writeTemplates(writer)
  const last = templates.at(-1)!.bundle
  isCopying = true
  await repeat(leaves, proposalsAtOnce, async (i) => {
    if (i % 100_000 === 99_999) say(`${i + 1} leaves`)
    await proposeCopy(leader, templates[i % templates.length]!, last.firstSequence + 1 + i, writer.identity!.secretKey)
  })
  isCopying = false
  await writeLiveValues(log)
  await eraseOnTwoNodes(log)
}

/** Bundles of one command each, in the order of their sequence numbers. */
async function writeTemplates(log: Cipherlog): Promise<Template[]> {
  const templates: Template[] = []
  for (let i = 0; i <= liveNames; i++) {
    const name = nameOf(i % liveNames)
    for (const { name: namespace, machine } of namespaces) {
      const value = valueOf(name, valueBytes)
      const { leaf } = await (machine === 'kv' ? log.kv(namespace).put(name, value) : log.log(namespace).append(value))
      // The first bundle of a namespace also holds its key envelope.
      if (i === 0) continue
      const { signed, body } = await log.replicas.read((connection) => connection.leaf(leaf))
      templates.push({ bundle: decode(commandBundle, decode(signedCommandBundle, signed)[0]), body })
    }
  }
  return templates
}

async function proposeCopy(
  leader: RunningNode,
  { bundle, body }: Template,
  sequence: number,
  secretKey: Uint8Array,
): Promise<void> {
  const { notAfter: _notAfter, heads, ...rest } = bundle
  const head = { ...heads[0]!, commandId: systemRandom.bytes(16) }
  const bytes = encode(commandBundle, { ...rest, firstSequence: sequence, heads: [head] })
  const signed = encode(signedCommandBundle, [bytes, signLabelled(secretKey, labels.bundle, bytes)])
  await leader.replica.propose({ kind: entryKinds.commandBundle, signed, body, receipt: false, sharedSignature: true })
}

/** Gives every live name a value, with one leaf for each. */
async function writeLiveValues(log: Cipherlog): Promise<void> {
  for (const kv of [log.kv('notes'), log.kv('prices')]) {
    for (let i = 0; i < liveNames; i++) await kv.put(nameOf(i), valueOf(nameOf(i), valueBytes))
  }
}

export const recentLeavesOf = ({ quick }: BenchContext): number => (quick ? 100 : 5000)

/** Replaces live values, with one leaf for each put. */
export async function writeRecentLeaves(log: Cipherlog, context: BenchContext): Promise<void> {
  const notes = log.kv('notes')
  for (let i = 0; i < recentLeavesOf(context); i++) {
    const name = nameOf(i % liveNames)
    await notes.put(name, valueOf(name, valueBytes))
  }
}

/** @throws if the oldest value or a live one is wrong. */
export async function checkValues(log: Cipherlog): Promise<void> {
  for (const [namespace, name] of [
    ['notes', oldestName],
    ['notes', nameOf(0)],
    ['prices', nameOf(liveNames - 1)],
  ] as const) {
    checkValue(name, (await log.kv(namespace).get(name))?.value, valueBytes)
  }
}

/** Erases a new value, and waits for two nodes. They then have a snapshot, and no write-ahead log from before it. */
export async function eraseOnTwoNodes(log: Cipherlog): ReturnType<ReturnType<Cipherlog['kv']>['erase']> {
  await log.kv('notes').put('erased', 0)
  const erased = await log.kv('notes').erase('erased')
  await until('two nodes have erased', async () => {
    return (await log.erasureStatus(erased)).replicas.filter(({ isDone }) => isDone).length >= 2
  })
  return erased
}

/** The limit only ends a bench that hangs. */
export async function until(what: string, holds: () => Promise<boolean>): Promise<void> {
  for (const end = performance.now() + 1_800_000; !(await holds()); await sleep(500)) {
    if (performance.now() > end) throw new Error(`The bench has waited for half an hour until ${what}.`)
  }
}
