/** Two tenants with events, consents and files. Only this record of their writes says which bytes must go, and which must stay. */
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import type { Cipherlog } from '@cipherlog/client'
import { decodeDisclosure } from '@cipherlog/format/disclosure'
import { expect } from 'vitest'
import { unlessMissing } from '../../../packages/core/src/node/files.ts'

export const namespaces = ['activity', 'consents', 'attachments']
const partitions = ['leaver', 'stayer'] as const
type Tenant = (typeof partitions)[number]

const all = <T>(items: AsyncIterable<T>): Promise<T[]> => Readable.from(items).toArray()
const contentOf = (partition: Tenant, round: string): string => `${partition}secret ${round} `.repeat(4000)

export class Tenants {
  /** A piece of each ciphertext. */
  readonly #written = new Map<string, { readonly owner: string; readonly round: string; readonly bytes: Buffer }>()

  /** Each round adds an event, replaces a consent and a file, and deletes the names of the round before. */
  async write(log: Cipherlog, round: string, before?: string): Promise<void> {
    // Concurrent writes share a leaf.
    await Promise.all(
      partitions.map((partition) =>
        log.log('activity', { partition }).append(`${partition}secret ${round}`, { tags: { round } }),
      ),
    )
    for (const partition of partitions) {
      const [consents, files] = [log.kv('consents', { partition }), log.files('attachments', { partition })]
      for (const name of ['current', round]) {
        await consents.put(name, { purpose: 'news', note: `${partition}secret ${round}` })
        await files.put(name, new Blob([contentOf(partition, round)]))
      }
      if (before !== undefined) await Promise.all([consents.delete(before), files.delete(before)])
      await this.#note(log, partition, round)
    }
  }

  /** An event names its tenant. Every other new ciphertext belongs to `writer`, in whichever partition the SDK has put it. */
  async #note(log: Cipherlog, writer: Tenant, round: string): Promise<void> {
    for (const namespace of namespaces) {
      for await (const entry of log.watch({ namespace, caughtUp: true })) {
        if (entry.caughtUp === true) break
        if (
          !['put', 'append', 'delete'].includes(entry.op) ||
          entry.verdictName !== 'applied' ||
          this.#written.has(entry.position)
        )
          continue
        const { ciphertext } = decodeDisclosure(await log.disclose(entry.position))
        const owner = namespace === 'activity' ? entry.partition! : writer
        this.#written.set(entry.position, { owner, round, bytes: Buffer.from(ciphertext.subarray(-24)) })
      }
    }
  }

  ciphertextsOf(tenant: Tenant, rounds: readonly string[]): Buffer[] {
    const found = [...this.#written.values()].filter(({ owner, round }) => owner === tenant && rounds.includes(round))
    expect(found).not.toEqual([])
    return found.map(({ bytes }) => bytes)
  }
}

/** @param later - the events that the leaver has written after its erasure. */
export async function expectReads(log: Cipherlog, rounds: readonly string[], later: readonly string[]): Promise<void> {
  const [leaver, stayer] = await Promise.all(
    partitions.map(async (partition) => {
      const [consents, files] = [
        log.kv<{ note: string }>('consents', { partition }),
        log.files('attachments', { partition }),
      ]
      const { entries } = await log.log('activity', { partition }).read()
      return {
        events: entries.flatMap(({ value }) => value ?? []),
        consents: (await all(consents.list())).map(({ value }) => value.note),
        indexed: (await consents.findPage('purpose', 'news')).entries.length,
        files: await Promise.all(
          (await all(files.list())).map(async ({ name }) => text((await files.get(name))!.stream())),
        ),
      }
    }),
  )
  const [events, file] = [rounds.map((round) => `stayersecret ${round}`), contentOf('stayer', rounds.at(-1)!)]
  expect(leaver).toEqual({ events: later, consents: [], indexed: 0, files: [] })
  expect(stayer).toEqual({ events, consents: [events.at(-1), events.at(-1)], indexed: 2, files: [file, file] })
}

/** The files below these folders that have any of the needles, and the number of needles that none has. */
export async function search(folders: readonly string[], needles: readonly (Buffer | string)[]) {
  const [files, missing] = [new Array<string>(), new Set(needles)]
  async function visit(folder: string): Promise<void> {
    // A running node removes files.
    for (const entry of (await unlessMissing(readdir(folder, { withFileTypes: true }))) ?? []) {
      const path = join(folder, entry.name)
      if (entry.isDirectory()) await visit(path)
      const bytes = entry.isFile() ? await unlessMissing(readFile(path)) : undefined
      const found = needles.filter((needle) => bytes?.includes(needle))
      if (found.length > 0) files.push(path)
      for (const needle of found) missing.delete(needle)
    }
  }
  for (const folder of folders) await visit(folder)
  return { files, missing: missing.size }
}
