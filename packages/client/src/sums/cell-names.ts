/**
 * Names of cells (docs/reference/formats/command-arguments.md). The first contribution that a process makes to a cell carries the name,
 * sealed to the readers, so that they can list cells. Later ones cost nothing.
 */
import { CipherlogError, DecodeError, toHex } from '@cipherlog/core'
import {
  agreeWithReaders,
  agreeWithWriter,
  cellNameKeyOf,
  openCellName,
  sealCellName,
  type CellNameAgreement,
} from '@cipherlog/crypto/seal'
import { suites, type NamespaceDefinition, type SealedCellName } from '@cipherlog/format'
import { secretOfVersion } from '../keys/key-shares.ts'
import { RecentKeys } from '../trust/recent-keys.ts'
import type { Done } from '../write/done.ts'
import type { SealContext } from '../write/seal-context.ts'
import type { SealedCommand } from '../write/session.ts'
import type { Write, WriteCallOptions } from '../write/write.ts'
import type { CellsContext } from './counter.ts'
import { WriterSlices } from './slice-warnings.ts'

/** The number of cells that are remembered as named, so that their names are not sent again. */
const givenMax = 65_536
/** Agreements in memory. A client has one for each key version, and computing it takes 2 ms. */
const agreementsMax = 4096

type CellNamesOptions = Pick<CellsContext, 'keyring' | 'reader' | 'writer' | 'view'>

/** A cell with the names that clients have given it. Any of them may be wrong. */
export interface GivenNames {
  readonly key: Uint8Array
  readonly names: readonly SealedCellName[]
}

/** A contribution to the cell of a name. */
export interface Contribution extends Pick<Write, 'place' | 'content'> {
  readonly name: string
  /** The name of the cell that stores it, if that is another. A repetition is recognised by `name` alone. */
  readonly storedAs?: (context: SealContext) => Promise<string>
  readonly seal: (key: Uint8Array, context: SealContext, args: Uint8Array | undefined) => Promise<SealedCommand>
}

type Agreement = CellNameAgreement | undefined

export class CellNames {
  readonly #options: CellNamesOptions
  readonly #slices: WriterSlices
  readonly #given = new RecentKeys(givenMax)
  /**
   * Agreements with readers by their public key, and with writers by key version and ephemeral key. The oldest is
   * evicted first.
   */
  readonly #agreements = new Map<string, Promise<Agreement>>()

  constructor(options: CellNamesOptions) {
    this.#options = options
    this.#slices = new WriterSlices(options)
  }

  /** Writes a contribution to the cell of a name, and adds the sealed name if readers may not know it yet. */
  async contribute(contribution: Contribution, options: WriteCallOptions): Promise<Done> {
    const { place: target, storedAs, content, seal } = contribution
    const { writer } = this.#options
    const { namespace } = target
    let named: Uint8Array | undefined
    const now = async (): Promise<Write> => {
      const name = storedAs ? await storedAs(await writer.contexts.of(target, options.deadline)) : contribution.name
      const key = writer.names.keyOf(namespace, name)
      const place = { ...target, key, hides: { name: contribution.name } }
      const isKnown = this.#given.get(namespace, key) !== undefined
      // Readers know the stored key of the empty name.
      const needsName = name !== '' && !isKnown
      const cellName = needsName
        ? await this.sealed(await writer.contexts.of(place, options.deadline), key, name)
        : undefined
      named = cellName && key
      return { place, content, args: cellName && { cellName }, now, seal: (context, args) => seal(key, context, args) }
    }
    const done = await writer.write({ place: target, now, needsRead: true }, options).catch((error: unknown) => {
      throw this.#slices.explained(namespace, error)
    })
    this.#slices.noteAdded(namespace)
    // An earlier command of another process may have had no name.
    if (named !== undefined && !done.duplicate) this.#given.record(namespace, named, done)
    return done
  }

  /** Seals a name for the readers of the active key. Undefined for BFV keys that predate cell names. */
  async sealed(sealContext: SealContext, key: Uint8Array, name: string): Promise<SealedCellName | undefined> {
    const agreement = await this.#withReaders(sealContext)
    if (agreement === undefined) return undefined
    const { keyEpoch } = sealContext.active
    return { keyEpoch, ephemeral: agreement.ephemeral, name: sealCellName(agreement, key, name) }
  }

  #withReaders({ identity, namespace, active }: SealContext): Promise<Agreement> {
    const { publicKey, nameKey } = active.version
    const readers = namespace.suite === suites.elgamalBjj ? publicKey : nameKey
    if (readers === undefined) return Promise.resolve(undefined)
    return this.#agreement(toHex(readers), () => agreeWithReaders(readers, identity.secretKey))
  }

  /**
   * The name of a listed cell. Undefined if the cell has no sealed name, or only forged ones.
   * @returns the error `ERR_KEY_MISSING` instead if the right name may be under a key that this keyring lacks.
   */
  async nameOf(
    namespace: NamespaceDefinition,
    { key, names }: GivenNames,
  ): Promise<string | CipherlogError | undefined> {
    const isRight = (name: string): boolean =>
      this.#options.reader.names.isKeyOf({ namespace: namespace.name }, name, key)
    if (isRight('')) return ''
    let missing: CipherlogError | undefined
    for (const { keyEpoch, ephemeral, name: sealed } of names) {
      let agreement: Agreement
      try {
        agreement = await this.#agreement(`${toHex(namespace.keyset)}/${keyEpoch}/${toHex(ephemeral)}`, () =>
          this.#withWriter(namespace, keyEpoch, ephemeral),
        )
      } catch (error) {
        if (!(error instanceof CipherlogError) || error.code !== 'ERR_KEY_MISSING') throw error
        missing ??= error
      }
      const name = agreement && openCellName(agreement, key, sealed)
      if (name !== undefined && isRight(name)) return name
    }
    return missing
  }

  /** Undefined if the writer's key or its version is not valid. @throws CipherlogError `ERR_KEY_MISSING` */
  async #withWriter(
    { keyset, suite }: NamespaceDefinition,
    keyEpoch: number,
    ephemeral: Uint8Array,
  ): Promise<Agreement> {
    const { keyring, view } = this.#options
    const registry = await view.find((proven) =>
      proven.registry.keyset(keyset)?.versions.has(keyEpoch) === true ? proven.registry : undefined,
    )
    if (registry === undefined) return undefined
    try {
      const secret = await secretOfVersion(keyring, registry, keyset, keyEpoch)
      return agreeWithWriter(suite === suites.elgamalBjj ? secret : cellNameKeyOf(secret).secretKey, ephemeral)
    } catch (error) {
      if (error instanceof DecodeError) return undefined
      throw error
    }
  }

  #agreement(cacheKey: string, agree: () => Agreement | Promise<Agreement>): Promise<Agreement> {
    let agreement = this.#agreements.get(cacheKey)
    if (agreement === undefined) {
      agreement = (async () => agree())()
      this.#agreements.set(cacheKey, agreement)
      if (this.#agreements.size > agreementsMax) this.#agreements.delete(this.#agreements.keys().next().value!)
      // A key may be added to the keyring.
      const forget = (): void => void this.#agreements.delete(cacheKey)
      agreement.then((found) => found ?? forget(), forget)
    }
    return agreement
  }
}
