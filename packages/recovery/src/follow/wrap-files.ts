/** The files in `envelopes/` of a followed folder. Each tile has its own, so the wraps of a leaf can be removed without a search. */
import { mkdir, readdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { decode, encode, plainBytes, toHex } from '@cipherlog/core'
import { syncDirectory, unlessMissing } from '@cipherlog/core/files'
import { backedUpEnvelopes, backedUpEnvelopesBytesMax, type BackedUpEnvelope } from '@cipherlog/format'
import { tileWidthMax } from '@cipherlog/merkle/verify'
import { BackupFolder, backupFiles, envelopesIn, followedEnvelopesName } from '@cipherlog/storage/backup-folder'
import { unlessInvalid } from '../rescued-logs/trail-copy.ts'

/** Adding or removing an envelope rewrites its file, so files are small. */
const envelopesPerPart = 256
const partDigits = 6
const tileOf = (leaf: number): number => Math.floor(leaf / tileWidthMax)
const prefixOf = (log: number, tile: number): string => followedEnvelopesName(log, tile, 0).slice(0, -partDigits)

export interface WrapsAt {
  readonly log: number
  readonly leaf: number
  /** In hex. */
  readonly id: string
}

export class WrapFiles {
  readonly #folder: string
  /** The names of each tile's files, in order. */
  readonly #names: Map<string, string[]>
  /** The tiles in which a damaged file was replaced, so that their wraps must be fetched again. */
  readonly damaged: { readonly log: number; readonly tile: number }[] = []

  private constructor(folder: string, names: readonly string[]) {
    this.#folder = folder
    this.#names = Map.groupBy(names, (name) => name.slice(0, -partDigits))
  }

  static async open(folder: string): Promise<WrapFiles> {
    const path = join(folder, backupFiles.envelopes)
    await mkdir(path, { recursive: true, mode: 0o700 })
    // No erasure would reach a file that a kill has left unfinished.
    for (const name of await readdir(path)) if (name.endsWith('.part')) await rm(join(path, name))
    return new WrapFiles(folder, await envelopesIn(folder))
  }

  /** @param leaf - any leaf of their tile. */
  async add(log: number, leaf: number, envelopes: readonly BackedUpEnvelope[]): Promise<void> {
    if (envelopes.length === 0) return
    const tile = tileOf(leaf)
    const names = this.#names.get(prefixOf(log, tile)) ?? []
    this.#names.set(prefixOf(log, tile), names)
    const last = names.pop()
    const all = [...(last === undefined ? [] : await this.#readForChange(last, log, tile)), ...envelopes]
    for (let part = Number(last?.slice(-partDigits) ?? 0); all.length > 0; part++) {
      names.push(followedEnvelopesName(log, tile, part))
      await this.#write(names.at(-1)!, all.splice(0, envelopesPerPart))
    }
    await this.#sync()
  }

  async remove(wraps: readonly WrapsAt[]): Promise<void> {
    for (const [prefix, ofTile] of Map.groupBy(wraps, ({ log, leaf }) => prefixOf(log, tileOf(leaf)))) {
      const ids = new Set(ofTile.map(({ id }) => id))
      const staying: string[] = []
      for (const name of this.#names.get(prefix) ?? []) {
        const before = await this.#readForChange(name, ofTile[0]!.log, tileOf(ofTile[0]!.leaf))
        const after = before.filter(({ id }) => !ids.has(toHex(id)))
        if (after.length === 0) await rm(join(this.#folder, name), { force: true })
        else staying.push(name)
        if (after.length > 0 && after.length < before.length) await this.#write(name, after)
      }
      this.#names.set(prefix, staying)
    }
    if (wraps.length > 0) await this.#sync()
  }

  /** All wraps of a tile, and whether one of its files cannot be read. */
  async read(
    log: number,
    tile: number,
  ): Promise<{ readonly envelopes: BackedUpEnvelope[]; readonly isDamaged: boolean }> {
    const parts = []
    for (const name of this.#names.get(prefixOf(log, tile)) ?? []) parts.push(await this.#read(name))
    return { envelopes: parts.flatMap((part) => part ?? []), isDamaged: parts.includes(undefined) }
  }

  /** The new files are durable before the old ones go. */
  async replace(log: number, tile: number, envelopes: readonly BackedUpEnvelope[]): Promise<void> {
    const old = this.#names.get(prefixOf(log, tile)) ?? []
    const [all, names] = [[...envelopes], [] as string[]]
    for (let part = Number(old.at(-1)?.slice(-partDigits) ?? -1) + 1; all.length > 0; part++) {
      names.push(followedEnvelopesName(log, tile, part))
      await this.#write(names.at(-1)!, all.splice(0, envelopesPerPart))
    }
    await this.#sync()
    for (const name of old) await rm(join(this.#folder, name), { force: true })
    await this.#sync()
    this.#names.set(prefixOf(log, tile), names)
  }

  /** Undefined if the file is damaged or missing. */
  async #read(name: string): Promise<BackedUpEnvelope[] | undefined> {
    const bytes = await unlessMissing(readFile(join(this.#folder, name)))
    return bytes && unlessInvalid(() => decode(backedUpEnvelopes, plainBytes(bytes), backedUpEnvelopesBytesMax))
  }

  async #readForChange(name: string, log: number, tile: number): Promise<BackedUpEnvelope[]> {
    const envelopes = await this.#read(name)
    if (envelopes === undefined) this.damaged.push({ log, tile })
    return envelopes ?? []
  }

  #write(name: string, envelopes: BackedUpEnvelope[]): Promise<void> {
    return new BackupFolder(this.#folder).write(name, [encode(backedUpEnvelopes, envelopes)])
  }

  #sync(): Promise<void> {
    return syncDirectory(join(this.#folder, backupFiles.envelopes))
  }
}
