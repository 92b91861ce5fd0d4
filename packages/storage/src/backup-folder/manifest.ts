/** `backup.json`, which is never encrypted. Nothing signs it, so a restore verifies whatever it takes from there. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { CipherlogError } from '@cipherlog/core'
import { z } from 'zod'
import { asidePattern, backupFiles, parseTrailName } from './layout.ts'

const count = z.number().int().nonnegative()

const log = z.object({
  folder: z.string().refine((name) => parseTrailName(name) !== undefined),
  origin: z.string(),
  size: count,
  /** In hex, for a log that could still grow. The next backup must extend it. */
  root: z.string().optional(),
  /** In a followed backup, this note counts. The file in the trail can be from a round that was not finished. */
  checkpoint: z.string().optional(),
  /** After a rescue: the number of leaves that survivors held, and the newest cosigned note. */
  rescued: z.object({ held: count, checkpoint: z.string().optional() }).optional(),
})

/** The follower keeps its own progress in further fields. */
const followed = z.looseObject({
  /** It has replaced values and wraps from this time on. */
  keptSince: z.number(),
  /** The chain that belongs to the root log's note. */
  policyChain: z.base64().optional(),
  /** The subfolder that holds the backup while a restored cluster is copied. */
  instead: z.string().regex(asidePattern).optional(),
})

const manifest = z.object({
  version: z.literal(1),
  /** When it was begun, in milliseconds. A followed backup has every write up to this time. */
  time: z.number(),
  /** No quorum confirmed that its replica was up to date, so it may lack writes from before its time. */
  mayLag: z.boolean().optional(),
  /** Recipients of age; none: the files are not encrypted. */
  encryptedTo: z.array(z.string()).readonly(),
  logs: z.array(log).readonly(),
  /** A rescue has finished the logs. Nobody has signed their ends, so a restore finishes them again. */
  rescued: z
    .object({ gaps: z.array(z.string()).readonly(), laterEvents: z.array(z.base64()).readonly().optional() })
    .optional(),
  /** `backup --follow` has written the logs, which end a little apart. */
  followed: followed.optional(),
  /** How far it was checked: `restore` means fully. Earlier versions did not record it. */
  checked: z.string().optional(),
  /** The positions of the required values that it lacks. */
  lostValues: z
    .array(z.string().regex(/^\S{1,256}#(0|[1-9]\d{0,14})\.(0|[1-9]\d{0,2})$/))
    .readonly()
    .optional(),
})

export type Manifest = z.infer<typeof manifest>
export type ManifestLog = z.infer<typeof log>

/**
 * @param onDamage - if set, a damaged manifest counts as none, and this gets the reason.
 * @returns undefined if the folder has no manifest, like the backups of earlier versions.
 * @throws CipherlogError `ERR_BACKUP_FOLDER` if it is damaged, or from a later version.
 */
export async function readManifest(
  folder: string,
  onDamage?: (sentence: string) => void,
): Promise<Manifest | undefined> {
  const path = join(folder, backupFiles.manifest)
  const refused = (problem: string): CipherlogError =>
    new CipherlogError('ERR_BACKUP_FOLDER', `${path} ${problem}.`, { details: { directory: folder } })
  const damaged = (problem: string): undefined => {
    if (onDamage === undefined)
      throw refused(
        `${problem}. The other files may be intact, and \`cipherlog restore\` can use them. To test them, move this file away`,
      )
    onDamage(`${path} ${problem}.`)
  }
  let json: unknown
  try {
    json = JSON.parse(await readFile(path, 'utf8'))
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code === 'ENOENT' || code === 'ENOTDIR') return undefined
    if (code === 'EIO') return damaged('cannot be read (EIO)')
    if (error instanceof SyntaxError) return damaged('is damaged, because it is not JSON')
    throw error
  }
  const { version } = z.object({ version: count.min(2) }).safeParse(json).data ?? {}
  if (version !== undefined) throw refused(`has version ${version}, so it needs a later version of Cipherlog`)
  const { data, error } = manifest.safeParse(json)
  return data ?? damaged(`is damaged in "${error.issues[0]!.path.join('.')}"`)
}
