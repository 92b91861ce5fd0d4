/**
 * The rotations that bring the keys of one client in line with its new grants.
 *
 * A new reader gets its key as a share of the next version, because a service that runs from a secret can accept no invitation.
 * No rotation has a grace period, in which a writer could still use the key that the client has lost, or never had.
 */
import type { Cipherlog } from '@cipherlog/client'
import { readersMax, type Operator } from '@cipherlog/client/operator'
import { CipherlogError, equalBytes, toHex } from '@cipherlog/core'
import { readPolicies, suites, type Grant, type KeysetMember, type NamespaceDefinition } from '@cipherlog/format'
import { findGrant, readersOf, type KeysetEntry } from '@cipherlog/registry'
import { logTimeOf } from '../../admin/access-findings.ts'
import { namespacesOf, ownReaders } from '../../arguments/keysets.ts'
import { UsageError } from '../../exit-codes.ts'
import { openedBy, type NamedKeyset } from './opened-keysets.ts'

interface Wish {
  readonly client: Uint8Array
  /** The client as the operator has named it. */
  readonly name: string
  /** All its grants afterwards. */
  readonly grants: readonly Grant[]
  /** The grants on the command line. */
  readonly named: readonly Grant[]
  /** Whether it gets the keys for those. */
  readonly read: boolean
}

export interface GivenKeyset extends NamedKeyset {
  /** The command that lets the client read older data; undefined if none is needed, or none would help. */
  readonly older: string | undefined
  readonly advice: string | undefined
}

export class KeyChange {
  /** The keysets that the client opens, and of which it may read no namespace. */
  readonly surplus: readonly NamedKeyset[]
  readonly #log: Cipherlog
  readonly #wish: Wish
  readonly #reader: KeysetMember | undefined
  /** The keysets of the namespaces that the named grants allow it to read. */
  readonly #wanted: readonly KeysetEntry[]

  /** @throws UsageError, CipherlogError `ERR_KEY_MISSING` if keys are to be given and cannot be. */
  constructor(log: Cipherlog, wish: Wish) {
    const { registry } = log.view.current
    const known = registry.client(wish.client)
    this.#log = log
    this.#wish = wish
    this.#reader = known?.reader
    this.surplus = openedBy(log, wish.client).filter(
      ({ namespaces }) => namespaces.length > 0 && !namespaces.some((name) => this.#allows(wish.grants, name)),
    )
    const readable = registry.namespaces().filter(({ name, poll }) => !poll && this.#allows(wish.named, name))
    this.#wanted = [...new Set(readable.map(({ keyset }) => registry.keyset(keyset)!))]
    // The registry refuses the grants of an unknown or revoked client, and says why.
    if (wish.read && known !== undefined && known.revoked === undefined) this.#requireGivable()
  }

  /** The differences that a client with reader keys leaves are reported afterwards. */
  get warnings(): string[] {
    const { name } = this.#wish
    if (this.#reader !== undefined || this.#wanted.length === 0) return []
    const names = this.#wanted.flatMap(({ id }) => this.#named(id).namespaces)
    return [
      `${name} gets no key, so its grants to read ${names.filter((each) => this.#allows(this.#wish.named, each)).join(', ')} let it fetch only ciphertext. ${becomingReader}`,
    ]
  }

  /** The namespaces that the given keys would open although no grant allows it, because they share a keyset. */
  get openedBeyond(): string[] {
    const given = this.#wish.read ? this.#wanted.filter((each) => !this.#isReaderOf(each)) : []
    return given
      .flatMap(({ id }) => this.#named(id).namespaces)
      .filter((name) => !this.#allows(this.#wish.grants, name))
  }

  get remedyForWriter(): string {
    return this.#reader === undefined ? becomingReader : 'Grant it read there too, and add --read.'
  }

  /** Whether the client can read a namespace once its keys follow its grants. */
  willRead({ name, keyset, readPolicy }: NamespaceDefinition): boolean {
    if (readPolicy !== readPolicies.public && !this.#allows(this.#wish.grants, name)) return false
    if (this.surplus.some((each) => equalBytes(each.keyset, keyset))) return false
    const entry = this.#log.view.current.registry.keyset(keyset)!
    return this.#isReaderOf(entry) || (this.#wish.read && this.#wanted.some(({ id }) => equalBytes(id, keyset)))
  }

  /** Rotates the surplus keysets without the client. @returns those that this keyring could rotate. */
  async takeKeys(operator: Operator): Promise<NamedKeyset[]> {
    const { view, keyring } = this.#log
    const members = (staying: readonly KeysetMember[]) => staying.filter((member) => !this.#isIt(member))
    const rotated: NamedKeyset[] = []
    for (const { keyset, namespaces } of this.surplus) {
      if (!this.#includesOwn(members([...view.current.registry.keyset(keyset)!.readers.values()]))) continue
      await operator.rotateKey({ keyset, readers: [keyring], members, graceMs: 0 })
      rotated.push({ keyset, namespaces })
    }
    return rotated
  }

  /** With `read`, rotates the wanted keysets that the client lacks. @returns all wanted keysets. */
  async giveKeys(operator: Operator): Promise<GivenKeyset[]> {
    const members = (staying: readonly KeysetMember[]) => [
      ...staying.filter((each) => !this.#isIt(each)),
      this.#reader!,
    ]
    const wanted = this.#wish.read ? this.#wanted : []
    for (const entry of wanted.filter((each) => !this.#isReaderOf(each))) {
      await operator.rotateKey({ keyset: entry.id, readers: [this.#log.keyring], members, graceMs: 0 })
    }
    const given: GivenKeyset[] = []
    for (const entry of wanted) given.push({ ...this.#named(entry.id), ...(await this.#olderData(entry)) })
    return given
  }

  /** @param entry - the keyset before the rotation. */
  async #olderData(entry: KeysetEntry): Promise<Pick<GivenKeyset, 'older' | 'advice'>> {
    const log = this.#log
    const { id, suite } = entry
    const lacking = this.#lackingEpochs(entry)
    const { namespaces } = this.#named(id)
    const isOfValues = suite === suites.hpkeXwing
    let isNeeded = false
    if (isOfValues && lacking.length > 0) {
      isNeeded = [...(await log.envelopesUnder(id)).keys()].some((keyEpoch) => lacking.includes(keyEpoch))
    }
    for (const keyEpoch of isOfValues ? [] : lacking) isNeeded ||= (await log.sumsUnder(id, keyEpoch)).length > 0
    if (!isNeeded) return { older: undefined, advice: undefined }
    const cannot = `${this.#wish.name} cannot open ${isOfValues ? 'older values' : 'sums with older amounts'} of ${namespaces.join(', ')}.`
    if (suite === suites.bfv2048)
      return { older: undefined, advice: `${cannot} Only an invitation can give it their keys.` }
    const older = `cipherlog keys ${isOfValues ? 'rewrap' : 'rekey'} ${namespaces[0]}`
    const hasIndexes = namespaces.some((name) => log.view.current.registry.indexesOf(name)?.definitions !== undefined)
    const until = hasIndexes ? ' Until then it can neither write nor look up where there are indexes.' : ''
    const second = isOfValues
      ? `, and have a second reader confirm that by the same command. ${this.#wish.name} can do so if it has the grant envelope there: in its folder, or in an empty one with its CIPHERLOG_SECRET`
      : ''
    return { older, advice: `${cannot} If it should, run \`${older}\`${second}.${until}` }
  }

  /** The versions whose secret the client did not get. An invitation has all versions up to the one that it joins. */
  #lackingEpochs({ suite, versions }: KeysetEntry): number[] {
    const all = [...versions.values()]
    const invited = all.findLast(({ joined, members }) => joined?.members.some((index) => this.#isIt(members[index]!)))
    return all
      .filter(({ keyEpoch, activatedBy }) => activatedBy !== undefined && keyEpoch > (invited?.keyEpoch ?? 0))
      .filter(({ version, members }) => !readersOf(suite, version).some((index) => this.#isIt(members[index]!)))
      .map(({ keyEpoch }) => keyEpoch)
  }

  #requireGivable(): void {
    const { name } = this.#wish
    if (this.#reader === undefined) {
      throw new UsageError(
        `${name} has no reader's key, so it cannot be given keys. Nothing was changed. ${becomingReader}`,
      )
    }
    for (const entry of this.#wanted.filter((each) => !this.#isReaderOf(each))) {
      const names = this.#named(entry.id).namespaces.join(', ')
      if (entry.readers.size >= readersMax[entry.suite]) {
        throw new UsageError(
          `The key of ${names} has no room for another reader. Nothing was changed. Remove one with \`cipherlog keys rotate --without\`, or name only other namespaces with --add --read.`,
        )
      }
      if (this.#includesOwn([...entry.readers.values()])) continue
      throw new CipherlogError(
        'ERR_KEY_MISSING',
        `This keyring is no reader of ${names}, so it cannot give that key. Nothing was changed. Have a reader run the command, or name only other namespaces with --add --read.`,
      )
    }
  }

  #allows(grants: readonly Grant[], name: string): boolean {
    const namespace = this.#log.view.current.registry.indexesOf(name)?.namespace ?? name
    return findGrant(grants, namespace, 'read', logTimeOf(this.#log)) !== undefined
  }

  #named(keyset: Uint8Array): NamedKeyset {
    return { keyset, namespaces: namespacesOf(this.#log.view.current.registry, keyset) }
  }

  #isIt({ signingKey }: KeysetMember): boolean {
    return this.#reader !== undefined && equalBytes(signingKey, this.#reader.signingKey)
  }

  #isReaderOf({ readers }: KeysetEntry): boolean {
    return [...readers.values()].some((member) => this.#isIt(member))
  }

  #includesOwn(members: readonly KeysetMember[]): boolean {
    const own = ownReaders(this.#log)
    return members.some(({ signingKey }) => own.includes(toHex(signingKey)))
  }
}

const becomingReader =
  'To make it a reader, have it run `cipherlog join` in its folder, and pass that request to `cipherlog clients add --read`. Replace a client that runs from a secret.'
