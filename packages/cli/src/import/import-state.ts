/**
 * The progress of an import. It is kept in the cluster directory until the import is finished, so that the same command
 * continues after an interruption.
 */
import { createHash } from 'node:crypto'
import { mkdir, readFile, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { Cipherlog } from '@cipherlog/client'
import { replaceContent } from '@cipherlog/common/files'
import { unlessMissing } from '@cipherlog/core/files'
import { z } from 'zod'

const schema = z.strictObject({
  file: z.string(),
  namespace: z.string(),
  /** Identifies this import in the idempotency keys of its records. */
  id: z.string(),
  /** All records up to this line are on the log. `cipherlog import` counts records instead. */
  line: z.int().min(0),
  /** Hash over the texts of these records, so that another file under the same name is noticed. */
  chain: z.string(),
  /** Later lines whose records are on the log too. */
  later: z.array(z.int().min(1)),
  /** The hash of the text of each of these. */
  laterDigests: z.array(z.string()).optional(),
  /** As {@link lastRestoreOf}, when these records were written. Releases up to 0.3.0 never stored it. */
  restore: z.string().optional(),
  /** The options that gave types to the fields of these records, if any did. */
  types: z.string().optional(),
  /** The hash over all records of a named import into a counter, while some behind `line` may be on the log unnoticed. */
  content: z.string().optional(),
  /** Positions of the records that a possibly stolen secret has written under the keys of this import. */
  suspect: z.array(z.string()).optional(),
})

export type ImportState = z.infer<typeof schema>

/** The hash over no records. */
export const emptyChain = ''

/** The hash after one more record. */
export function nextChain(chain: string, text: string): string {
  return createHash('sha256').update(chain).update('\n').update(text).digest('base64')
}

/** Names the last restore of the cluster or of one of its groups. Undefined if there was none. */
export async function lastRestoreOf({ view }: Cipherlog): Promise<string | undefined> {
  const { decodeKeyEvent } = await import('@cipherlog/registry')
  // Event 0 is the genesis.
  const groups = view.events.slice(1).filter((signed) => decodeKeyEvent(signed).event.operation.type === 'restoreGroup')
  return view.generation === 0 && groups.length === 0 ? undefined : `${view.generation}.${groups.length}`
}

export class ImportStateFile {
  readonly #path: string

  /**
   * @param directory - the cluster's directory. @param names - distinguish this import from others: namespace, file and
   * command.
   */
  constructor(directory: string, ...names: readonly string[]) {
    const name = createHash('sha256').update(names.join('\n')).digest('hex').slice(0, 32)
    this.#path = join(directory, 'imports', `${name}.json`)
  }

  /** Undefined if no import of this file into this namespace was interrupted. */
  async read(): Promise<ImportState | undefined> {
    const text = await unlessMissing(readFile(this.#path, 'utf8'))
    return text === undefined ? undefined : schema.parse(JSON.parse(text))
  }

  async save(state: ImportState): Promise<void> {
    await mkdir(dirname(this.#path), { recursive: true, mode: 0o700 })
    await replaceContent(this.#path, JSON.stringify(state), 0o600)
  }

  /** The import is complete. */
  async remove(): Promise<void> {
    await rm(this.#path, { force: true })
  }
}
