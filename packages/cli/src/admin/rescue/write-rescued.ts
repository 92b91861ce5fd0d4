/** Runs a rescue, and writes its logs into a folder with the layout of a backup. */
import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { AuditProgress } from '@cipherlog/audit'
import { rescueLogs, type LogName, type RescuePlan } from '@cipherlog/audit/rescue'
import { encode, toBase64, toHex } from '@cipherlog/core'
import { backedUpEnvelopes, envelopesPerFile, group0, type BackedUpEnvelope } from '@cipherlog/format'
import { createWorkerVerifier } from '@cipherlog/proof/worker'
import { clusterOfSigned } from '@cipherlog/registry'
import { openBackup, readNamedFile } from '@cipherlog/server'
import { openFileTrail, withScratchTables } from '@cipherlog/storage'
import { BackupFolder, manifestName, type Manifest } from '../backup/backup-folder.ts'
import { addNamedFiles, folderSource, machinesFrom, type FileSource } from '../backup/named-files.ts'
import { policyOf } from '../backup/rebuild-backup.ts'
import { openSource, trailsIn, type SourceFolder } from './sources.ts'

export interface WriteOptions {
  readonly sources: readonly SourceFolder[]
  /** The genesis, from a file that the user trusts. */
  readonly signedGenesis: Uint8Array
  readonly until?: number | undefined
  readonly completeUntil?: number | undefined
  readonly onProgress: (progress: AuditProgress) => void
  readonly warn: (sentence: string) => void
}

export interface Written {
  readonly plan: RescuePlan
  readonly envelopes: number
  readonly filesLacking: readonly string[]
}

/** @param to - a new folder. @throws as `rescueLogs`. */
export async function writeRescued(to: string, options: WriteOptions): Promise<Written> {
  const { signedGenesis, until, onProgress, warn } = options
  const cluster = clusterOfSigned(signedGenesis)
  await mkdir(to, { recursive: true, mode: 0o700 })
  const scratch = await mkdtemp(join(to, 'work-'))
  const closers = [() => rm(scratch, { recursive: true, force: true })]
  try {
    const gaps: string[] = []
    const sources = []
    for (const source of options.sources) {
      sources.push(
        await openSource(source, {
          cluster,
          scratch,
          warn,
          defer: (close) => closers.push(close),
          onGap: (gap) => gaps.push(gap),
        }),
      )
    }
    const files = [...options.sources, { folder: scratch, machinesDir: process.env['CIPHERLOG_MACHINES_DIR'] }].flatMap(
      ({ folder, machinesDir }): FileSource[] => [folderSource(folder), (path) => readNamedFile({ machinesDir }, path)],
    )
    const roots = await Promise.all(options.sources.map(({ folder }) => rootTrailsIn(folder, signedGenesis)))
    const machines = await machinesFrom(roots, cluster, files, scratch)
    const verifier = await createWorkerVerifier({ threads: 2 })
    closers.push(() => verifier.close())
    const folder = new BackupFolder(to, [])
    const batch: BackedUpEnvelope[] = []
    let envelopes = 0
    const writeBatch = () =>
      folder.write(`envelopes/${String(Math.floor((envelopes - 1) / envelopesPerFile)).padStart(6, '0')}`, [
        encode(backedUpEnvelopes, batch.splice(0)),
      ])
    const run = {
      sources,
      gaps,
      until,
      completeUntil: options.completeUntil,
      trustPolicy: policyOf(cluster),
      tools: { machines, verifier },
      async createTrail(log: LogName) {
        await rm(join(to, folderOf(log)), { recursive: true, force: true })
        return openFileTrail(join(to, folderOf(log)), 0)
      },
      async onWraps(id: Uint8Array, wraps: Uint8Array) {
        envelopes++
        if (batch.push({ id, wraps }) === envelopesPerFile) await writeBatch()
      },
      onProgress: (log: string, done: number, total: number) => onProgress({ step: 'replay', done, total, log }),
    }
    const plan = await withScratchTables((tables) => rescueLogs({ ...run, tables }), scratch)
    if (batch.length > 0) await writeBatch()
    for (const { group } of await trailsIn(to)) {
      if (!plan.logs.some((log) => log.group === group)) await rm(join(to, 'groups', group), { recursive: true })
    }
    await folder.write('genesis.cbor', [signedGenesis])
    await folder.writePlain(manifestName, `${JSON.stringify(manifestOf(plan), undefined, 2)}\n`)
    await folder.end()
    return { plan, envelopes, filesLacking: await addNamedFiles(await openBackup(to), cluster, files) }
  } finally {
    for (const close of closers.reverse()) await close()
  }
}

function folderOf({ group, generation, isOlder }: LogName): string {
  if (group !== toHex(group0)) return `groups/${group}/trail`
  return isOlder ? `trail-${generation}` : 'trail'
}

async function rootTrailsIn(folder: string, signedGenesis: Uint8Array) {
  const older = (await trailsIn(folder)).filter(({ path }) => path.startsWith('trail-'))
  const olderTrails = older.map(({ path }) => ({ generation: Number(path.slice(6)), path: join(folder, path) }))
  return { signedGenesis, trail: join(folder, 'trail'), olderTrails }
}

function manifestOf({ logs, gaps, laterEvents, rescue }: RescuePlan): Manifest {
  return {
    version: 1,
    time: Date.now(),
    encryptedTo: [],
    logs: logs.map((log) => {
      const { origin, size, held, checkpoint } = log
      return { folder: folderOf(log), origin, size, ...(rescue && { rescued: { held, checkpoint } }) }
    }),
    ...(rescue && { rescued: { gaps, laterEvents: laterEvents.map(toBase64) } }),
  }
}
