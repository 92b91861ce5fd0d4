/**
 * The hashes of the contributions that were made on this machine, in `FILE.hashes` beside the file of a ceremony. The
 * record is never passed on, so it reveals a contribution that somebody else has replaced under the same name.
 */
import { existsSync } from 'node:fs'
import { readText, replaceContent } from '@cipherlog/common/files'
import { CipherlogError, fromHex, toHex } from '@cipherlog/core'
import { requireContributions } from '@cipherlog/format/own-circuit'
import type { CeremonyState } from '@cipherlog/prover'

export interface RecordedContribution {
  readonly hash: string
  readonly part: 'powers of tau' | 'proving keys'
  readonly name: string
}

type Contributions = Pick<CeremonyState, 'powersOfTau' | 'provingKeys'>

const linePattern = /^([0-9a-f]{64})\t(powers of tau|proving keys)\t(.+)$/

export function contributionsOf({ powersOfTau, provingKeys }: Contributions): RecordedContribution[] {
  return [
    ...powersOfTau.map(({ name, sha256 }) => ({ hash: toHex(sha256), part: 'powers of tau' as const, name })),
    ...provingKeys.map(({ name, sha256 }) => ({ hash: toHex(sha256), part: 'proving keys' as const, name })),
  ]
}

export class CeremonyRecord {
  readonly path: string
  readonly #recorded: RecordedContribution[]

  /** An empty record, which replaces that of an earlier ceremony when it is first written. */
  constructor(file: string, recorded: RecordedContribution[] = []) {
    this.path = pathOf(file)
    this.#recorded = recorded
  }

  /** @throws CipherlogError `ERR_FILE` if the record is damaged. */
  static async open(file: string): Promise<CeremonyRecord> {
    const path = pathOf(file)
    const lines = existsSync(path) ? (await readText(path)).split(/\r?\n/).filter((line) => line !== '') : []
    const recorded = lines.map((line) => {
      const [, hash, part, name] = linePattern.exec(line) ?? []
      if (name !== undefined) return { hash, part, name } as RecordedContribution
      throw new CipherlogError('ERR_FILE', `${path} is damaged. Delete it, and give your hashes with --hash.`)
    })
    return new CeremonyRecord(file, recorded)
  }

  get isEmpty(): boolean {
    return this.#recorded.length === 0
  }

  hashesOf(name: string): Uint8Array[] {
    return this.#recorded.filter((recorded) => recorded.name === name).map(({ hash }) => fromHex(hash))
  }

  /** Call it before the ceremony's file is saved. Earlier lines stay, because that file may then fail to be written. */
  async add(state: Contributions, name: string): Promise<void> {
    const isNew = ({ hash }: RecordedContribution) => !this.#recorded.some((recorded) => recorded.hash === hash)
    this.#recorded.push(...contributionsOf(state).filter((made) => made.name === name && isNew(made)))
    await replaceContent(this.path, this.#recorded.map((each) => `${each.hash}\t${each.part}\t${each.name}\n`).join(''))
  }

  /**
   * @param given - further hashes that the ceremony must have.
   * @throws CipherlogError `ERR_CEREMONY_FILE` if it lacks one, or the part of a person who contributed here.
   */
  check(state: Contributions, given: readonly Uint8Array[]): void {
    const present = new Set(contributionsOf(state).map(({ hash }) => hash))
    const replaced = this.#recorded.find(
      ({ name, part }) =>
        !this.#recorded.some((each) => each.name === name && each.part === part && present.has(each.hash)),
    )
    if (replaced !== undefined) {
      requireContributions(
        state,
        [fromHex(replaced.hash)],
        `, which ${replaced.name} added to the ${replaced.part} (${this.path})`,
      )
    }
    requireContributions(state, given)
  }
}

const pathOf = (file: string): string => `${file}.hashes`
