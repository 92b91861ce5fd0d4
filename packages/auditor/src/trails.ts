/** Finds the trails of all logs of a cluster, in folders or at a URL, and audits them. */
import { existsSync } from 'node:fs'
import { readdir, stat } from 'node:fs/promises'
import { availableParallelism } from 'node:os'
import { basename, dirname, join, resolve } from 'node:path'
import type { AcceptedGaps, AuditReport, TrailSource } from '@cipherlog/audit'
import { trailDirectory } from '@cipherlog/audit/node'
import { auditInto, type ReplayStore } from '@cipherlog/audit/store'
import { UsageError } from '@cipherlog/common/exit-codes'
import { CipherlogError } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import type { TrustPolicy } from '@cipherlog/format'
import { createLazyVerifier } from '@cipherlog/proof/worker'
import { requireOrdinary } from './require-ordinary.ts'
import { TrailUrls, type Trails } from './trail-urls.ts'

export { notValid } from '@cipherlog/audit/store'

export interface TrailPlaces {
  /** A folder or a URL. */
  readonly trail: string
  /** Folders that replace those beside the trail. */
  readonly older?: readonly string[]
  readonly group?: readonly string[]
  readonly archived?: boolean | undefined
  /** Refuses a server whose certificate is not from a known CA. */
  readonly verifyCertificate?: boolean | undefined
  /** Is told when a server does not answer. */
  readonly onWait?: (text: string) => void
  readonly warn?: (text: string) => void
}

interface OpenTrails extends Trails {
  readonly urls: TrailUrls
  /** Whether the trail comes from a server, which is expected to show the newest. */
  readonly isServed: boolean
}

type Options = Parameters<typeof auditInto>[2]
type Checks = Required<Pick<Options, 'trustPolicy' | 'machines' | 'onProgress'>> &
  Pick<Options, 'earlier' | 'replay' | 'observer' | 'headsOnly' | 'ageMsMax' | 'acceptedLosses'> &
  AcceptedGaps

export async function openTrails(places: TrailPlaces, trustPolicy: TrustPolicy): Promise<OpenTrails> {
  const { trail: given, older: olderFolders = [], group: groupFolders = [] } = places
  const sourceOf = async (folder: string): Promise<TrailSource> => {
    const here = trailDirectory(folder)
    return places.archived === true ? (await import('./archived-source.ts')).withArchive(here, folder) : here
  }
  const isUrl = /^https?:\/\//.test(given)
  if (isUrl && !URL.canParse(given)) throw new UsageError(`${given} is not a valid URL.`)
  if (places.verifyCertificate === true && !given.startsWith('https://')) {
    throw new UsageError(
      '--verify-certificate is for a URL that begins with https://; name one, or leave the option out.',
    )
  }
  if (places.archived === true && isUrl && olderFolders.length + groupFolders.length === 0) {
    places.warn?.('--archived has no effect, because it is for a folder.')
  }
  for (const folder of [...(isUrl ? [] : [given]), ...olderFolders, ...groupFolders]) await requireDirectory(folder)
  const isBackup = !isUrl && ['backup.json', 'trail'].every((name) => existsSync(join(given, name)))
  const trail = isBackup ? join(given, 'trail') : given
  if (!isUrl)
    await requireOrdinary(
      dirname(resolve(trail)),
      'An audit needs signed ends that fit together, so this is no verdict on the data. Check the folder with `cipherlog backup test`.',
    )
  const groups = groupFolders.length === 0 && !isUrl ? await groupsBeside(trail) : groupFolders
  const older = olderFolders.length === 0 && !isUrl ? await olderBeside(trail) : olderFolders
  const urls = new TrailUrls(places.onWait, places.verifyCertificate)
  const found = isUrl ? await urls.open(trail, trustPolicy) : { trail: await sourceOf(trail), older: [], groups: [] }
  return {
    urls,
    isServed: isUrl,
    trail: found.trail,
    older: older.length > 0 ? await Promise.all(older.map(sourceOf)) : found.older,
    groups: [...found.groups, ...(await Promise.all(groups.map(sourceOf)))],
  }
}

export async function auditTrails(
  store: ReplayStore,
  { trail, older: olderGenerations, groups, urls }: OpenTrails,
  checks: Checks,
): Promise<AuditReport> {
  const verifier = createLazyVerifier({ threads: Math.min(8, availableParallelism()) })
  try {
    const report = await auditInto(store, trail, {
      ...checks,
      now: Date.now,
      verifier,
      olderGenerations,
      groups,
    })
    urls.requireAnswers()
    return report
  } finally {
    await verifier.close()
  }
}

/** The trails from before a restore, in a data directory or a backup, oldest first. Without them nothing could be replayed. */
async function olderBeside(trail: string): Promise<string[]> {
  const path = resolve(trail)
  const names = basename(path) === 'trail' ? await readdir(dirname(path)) : []
  const generations = names
    .flatMap((name) => /^trail-(\d+)$/.exec(name)?.[1] ?? [])
    .sort((a, b) => Number(a) - Number(b))
  const trails = generations.map((generation) => `${path}-${generation}`)
  // A trail that a node is still fetching has no checkpoint.
  return trails.every((each) => existsSync(join(each, 'checkpoint'))) ? trails : []
}

/** The trails of groups in the data directory of a node, whose own trail is that of the root log. */
async function groupsBeside(trail: string): Promise<string[]> {
  const folder = join(dirname(resolve(trail)), 'groups')
  const groups = (await unlessMissing(readdir(folder))) ?? []
  const trails = groups.map((group) => join(folder, group, 'trail'))
  // A group that has just begun has not published anything yet.
  return trails.filter((each) => existsSync(join(each, 'checkpoint')))
}

async function requireDirectory(path: string): Promise<void> {
  if ((await unlessMissing(stat(path)))?.isDirectory() === true) return
  throw new CipherlogError(
    'ERR_FILE',
    `${path} is not a folder; name the folder that holds \`checkpoint\` and \`tile/\`.`,
  )
}
