/** Backups of a history. Each is kept with the cluster as it was then, so that later rows need no replay to begin. */
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { cp, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { connectAs, listNodes, openAdmin, readProfile, startNodes, stopNodes } from '@cipherlog/cluster'
import { inMemory, type Cipherlog } from '@cipherlog/client'
import { decode, plainBytes } from '@cipherlog/core'
import { baseStatement, baseStatements } from '@cipherlog/format/base'
import type { ClusterClient } from '@cipherlog/server'
import { basesIn } from '../../packages/recovery/src/backup/bases/base-files.ts'
import { alone, type BenchContext } from '../bench.ts'
import { runCommand, type CommandUsage } from '../size/command.ts'
import { checkout, passphrase } from '../size/software.ts'
import { historyOf, until, writeRecentLeaves } from './histories.ts'
import { usageOnceIdle } from './usage.ts'

export type BackupKind = 'followed' | 'single'

export interface BackedUp {
  /** The cluster directory. Its nodes are stopped. */
  readonly directory: string
  readonly backup: string
}

const rootBases = `/bases/${'0'.repeat(32)}`
const flagsOf = { followed: ['--follow', '--once'], single: [] }

const partsOf = (folder: string): BackedUp => ({ directory: join(folder, 'cluster'), backup: join(folder, 'backup') })

/** The backup that an earlier row or run has kept, or else a new one. Callers must not change it. */
export async function backupOf(kind: BackupKind, leaves: number, context: BenchContext): Promise<BackedUp> {
  const folder = `${await historyOf(leaves, context)}-${kind}`
  if (!existsSync(folder)) await makeBackup(kind, leaves, context)
  return partsOf(folder)
}

/** Makes the first backup of a history, with a base at its end. It replaces the one that was kept. */
export async function makeBackup(kind: BackupKind, leaves: number, context: BenchContext): Promise<CommandUsage> {
  const history = await historyOf(leaves, context)
  const [folder, unfinished] = [`${history}-${kind}`, `${history}-${kind}.part`]
  const { directory, backup } = partsOf(unfinished)
  context.say(`making a ${kind} backup of ${leaves} leaves`)
  await rm(unfinished, { recursive: true, force: true })
  await cp(history, directory, { recursive: true })
  const usage = await alone(context, async (own) => {
    const size = await withSnapshot(directory, own)
    const used = await runCommand(
      { software: checkout, directory, scope: own.scope },
      'backup',
      backup,
      ...flagsOf[kind],
    )
    await requireBase(backup, size)
    return used
  })
  await rm(folder, { recursive: true, force: true })
  await rename(unfinished, folder)
  return usage
}

/** Continues a copy of the followed backup after new leaves and a snapshot, so that the run also computes a base. */
export async function continueBackup(original: BackedUp, context: BenchContext): Promise<CommandUsage> {
  const directory = await copyOf(original.directory, 'cluster', context)
  const backup = await copyOf(original.backup, 'backup', context)
  const size = await withSnapshot(directory, context, (log) => writeRecentLeaves(log, context))
  const nodeFlags = ['--import', import.meta.resolve('./without-scrubbing.ts')]
  const options = { software: checkout, directory, nodeFlags, scope: context.scope }
  const usage = await runCommand(options, 'backup', backup, ...flagsOf.followed)
  await requireBase(backup, size)
  return usage
}

/** The copy is removed with the scope. */
export async function copyOf(original: string, name: string, { folder, scope }: BenchContext): Promise<string> {
  const copy = join(folder, name)
  scope.defer(() => rm(copy, { recursive: true, force: true }))
  await cp(original, copy, { recursive: true })
  return copy
}

/** The client is closed with the scope. */
export async function connect(directory: string, { scope }: BenchContext): Promise<Cipherlog> {
  const log = await connectAs(await readProfile(directory), passphrase, { memory: inMemory() })
  scope.defer(() => log.close())
  return log
}

/** An administrator's connections to the nodes that run. They are closed with the scope. */
export async function replicasOf(directory: string, log: Cipherlog, { scope }: BenchContext) {
  const admin = await openAdmin(directory, log)
  scope.defer(() => admin.close())
  return admin.replicas()
}

/**
 * Starts the two nodes that have the history, and waits until both have signed a snapshot and are idle.
 * @returns a number of leaves that the snapshot has at least.
 */
async function withSnapshot(
  directory: string,
  context: BenchContext,
  write?: (log: Cipherlog) => Promise<void>,
): Promise<number> {
  const nodes = await startNodes((await listNodes(directory)).slice(0, 2))
  context.scope.defer(() => stopNodes(nodes))
  const log = await connect(directory, context)
  await write?.(log)
  const { leaf } = await log.kv('notes').put('last', 0)
  const replicas = await replicasOf(directory, log, context)
  await until('both nodes have signed a snapshot', async () => {
    const sizes = await Promise.all(replicas.map(signedSize))
    // A leader that is still writing an earlier snapshot drops the request.
    if (sizes.every((size) => size <= leaf)) await askForBases(replicas[0]!, { method: 'POST' })
    return sizes.every((size) => size > leaf)
  })
  await Promise.all(nodes.map(({ pid }) => usageOnceIdle(pid, context)))
  return leaf + 1
}

async function askForBases(replica: ClusterClient, options?: { readonly method: 'POST' }): Promise<Uint8Array> {
  return plainBytes(await buffer((await replica.backup(rootBases, options)).body))
}

async function signedSize(replica: ClusterClient): Promise<number> {
  const newest = decode(baseStatements, await askForBases(replica)).at(-1)
  return newest === undefined ? 0 : decode(baseStatement, newest.statement).treeSize
}

/** A backup without the base has done less than the row claims. */
async function requireBase(backup: string, size: number): Promise<void> {
  const [newest] = await basesIn(backup)
  assert((newest?.claimed?.treeSize ?? 0) >= size, `${backup} has no base of ${size} leaves`)
}
