/** Sorts the files of one drop by kind, in the auditor's worker. Nothing is verified or trusted here. */
import {
  findBackups,
  findTrails,
  identifyFile,
  isOfTrail,
  trustPolicyName,
  type Damage,
  type FoundTrails,
} from '@cipherlog/verify/evidence'
import type { EarlierCheckpoint } from '@cipherlog/verify/evidence/earlier'

export interface NamedBytes {
  readonly name: string
  readonly bytes: Uint8Array
  readonly damage?: Damage | undefined
}

export interface FoundExport {
  readonly name: string
  readonly file: Blob
  readonly isSelfContained: boolean
  readonly damage?: Damage | undefined
}

/** The files that come with an export or a trail, or get a verdict by themselves. */
export interface Companions {
  readonly policies: readonly NamedBytes[]
  readonly receipts: readonly NamedBytes[]
  /** A receipt can also be about a key event, so a file of no known kind may be its bundle. */
  readonly bundles: readonly (NamedBytes & { readonly is: 'bundle' | 'other' })[]
  readonly disclosures: readonly NamedBytes[]
  /** Checkpoints, reports of the page, and states of monitors. */
  readonly reports: readonly { readonly name: string; readonly seen: readonly EarlierCheckpoint[] }[]
}

export interface Found extends Companions {
  /** The folder of the trail, if there is one. */
  readonly trail: string | undefined
  readonly exports: readonly FoundExport[]
  /** Files that the page does not check, and folders that have nothing to check. */
  readonly unused: readonly string[]
  /** Sentences about files and folders that only a command can check. */
  readonly obstacles: readonly string[]
  /** Paths of relevant files that the browser cannot read. */
  readonly unreadable: readonly string[]
  /** Whether the user has picked exactly one file, and no folder. */
  readonly isSingle: boolean
}

type Lists<T> = { -readonly [Key in keyof T]: T[Key] extends readonly (infer Item)[] ? Item[] : never }

/** A folder with more files was hardly meant, and reading all of them could exhaust the memory. */
const folderFilesMax = 100

/** Undefined for a file that the browser could not open. */
type Dropped = ReadonlyMap<string, Blob | undefined>

interface DroppedTrails {
  readonly trails: FoundTrails | undefined
  readonly obstacles: string[]
}

/** The user has dropped the contents of a trail's folder. */
const isLooseTrail = (dropped: Dropped): boolean => dropped.keys().some((path) => path.startsWith('tile/'))

export async function trailsIn(dropped: Dropped): Promise<DroppedTrails> {
  const isLoose = isLooseTrail(dropped)
  const files = new Map<string, Blob>()
  // A single file that is named `checkpoint` is an earlier checkpoint, and no trail.
  for (const [path, file] of dropped) if (file !== undefined && (isLoose || path.includes('/'))) files.set(path, file)
  const obstacles = (await findBackups(files)).flatMap(({ folder, obstacle }) =>
    obstacle === undefined ? [] : `${folder || 'This'} ${obstacle}`,
  )
  // A trail would be blamed for a file that the browser cannot read.
  const isWhole = dropped.entries().every(([path, file]) => file !== undefined || !isOfTrail(path))
  return { trails: isWhole && obstacles.length === 0 ? await findTrails(files) : undefined, obstacles }
}

export async function look(dropped: Dropped, { trails, obstacles }: DroppedTrails): Promise<Found> {
  const found: Lists<Omit<Found, 'trail' | 'isSingle'>> = {
    policies: [],
    receipts: [],
    bundles: [],
    disclosures: [],
    reports: [],
    exports: [],
    unused: [],
    unreadable: [],
    obstacles,
  }
  const isTrailLoose = isLooseTrail(dropped)
  const folders = Map.groupBy(dropped, ([path]) => path.slice(0, path.indexOf('/') + 1))
  for (const [folder, files] of folders) {
    const hasTrail = folder !== '' && files.some(([path]) => isOfTrail(path))
    // The folder of a cluster holds keys, and a trail's own checkpoint is no earlier one.
    const isClosed = hasTrail || (folder !== '' && files.length > folderFilesMax)
    const others: string[] = []
    let isUsed = hasTrail
    for (const [name, file] of files) {
      const isPolicy = `/${name}`.endsWith(`/${trustPolicyName}`)
      const isInTrail = (isClosed || isTrailLoose) && isOfTrail(name)
      if (file === undefined && isInTrail) found.unreadable.push(name)
      if (isInTrail || (isClosed && !isPolicy)) continue
      const known = file === undefined ? ({ is: 'unreadable' } as const) : await identifyFile(file)
      if (known === undefined || (isClosed && known.is !== 'policy')) others.push(name)
      else if (known.is === 'evidence')
        obstacles.push(`${name} is evidence of a split view. Check it with \`cipherlog verify\`.`)
      else if (known.is === 'unreadable') found.unreadable.push(name)
      else if (known.is === 'checkpoint') found.reports.push({ name, seen: known.seen })
      else if (known.is === 'export') found.exports.push({ name, file: file!, ...known })
      else if (known.is === 'bundle' || known.is === 'other') found.bundles.push({ name, ...known, is: known.is })
      else found[listOfKind[known.is]].push({ name, ...known })
      isUsed ||= known !== undefined && known.is !== 'other'
    }
    if (isUsed || folder === '') found.unused.push(...others)
    else {
      found.unused.push(folder)
      found.bundles = found.bundles.filter(({ name }) => !name.startsWith(folder))
    }
  }
  const folder = trails?.trail.folder.replace(/\/$/, '')
  return {
    ...found,
    trail: folder === '' ? 'The dropped files' : folder,
    isSingle: dropped.size === 1 && folders.has(''),
  }
}

const listOfKind = { policy: 'policies', receipt: 'receipts', disclosure: 'disclosures' } as const
