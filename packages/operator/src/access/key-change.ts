/**
 * The rotations that bring the keys of one client in line with its new grants.
 *
 * A new reader gets its key as a share of the next version, because a service that runs from a secret can accept no invitation.
 * No rotation has a grace period, in which a writer could still use the key that the client has lost, or never had.
 */
import type { Cipherlog } from '@cipherlog/client'
import { hasEnvelopesOnlyUnder, logTimeOf, type EventSender } from '@cipherlog/client/internal'
import { CipherlogError, equalBytes, PolicyError, toHex, type Warning } from '@cipherlog/core'
import { readPolicies, suites, type Grant, type KeysetMember, type NamespaceDefinition } from '@cipherlog/format'
import {
  allowsKey,
  decodeKeyEvent,
  findGrant,
  resolveGrants,
  shownName,
  shownNames,
  type KeysetEntry,
  type Registry,
} from '@cipherlog/registry'
import { nameOfClient } from '@cipherlog/registry/access'
import { namespacesOf } from '../kit/coverage.ts'
import type { Operator } from '../operator.ts'
import { localReaders, readersMax } from '../reader-keys.ts'
import { joinGrants, mayStillRead, rotateWith } from '../readers.ts'
import { lackingEpochs, openedBy, type NamedKeyset } from './held-keys.ts'

interface Wish {
  readonly client: Uint8Array
  /** The grants that the caller has named. */
  readonly named: readonly Grant[]
  /** Whether the client keeps its present grants too. */
  readonly add: boolean
  /** Whether it gets the keys for the named ones. */
  readonly read: boolean
}

/** A keyset whose new values a client opens. */
export interface GivenKeyset {
  readonly keyset: Uint8Array
  readonly namespaces: readonly string[]
  /** Whether it also opens all older data. */
  readonly opensOlder: boolean
  /** The command that lets it open older data; undefined if none is needed, or none would help. */
  readonly older: string | undefined
}

type Warn = (warning: Warning) => void

/** Creating one changes nothing, so a caller can show it and ask first. */
export class KeyChange {
  /** All grants of the client afterwards. */
  readonly grants: Grant[]
  /** The keysets that the client opens, and of which it may read no namespace. */
  readonly surplus: readonly NamedKeyset[]
  readonly #log: Cipherlog
  readonly #registry: Registry
  readonly #wish: Wish
  readonly #name: string
  readonly #reader: KeysetMember | undefined
  /** The keysets of the namespaces that the named grants allow it to read. */
  readonly #wanted: readonly KeysetEntry[]

  /** @throws RangeError, CipherlogError `ERR_KEY_MISSING` if keys are to be given and cannot be. */
  constructor(log: Cipherlog, given: Wish, registry = log.view.current.registry) {
    const wish = { ...given, named: resolveGrants(registry, given.named) }
    const known = registry.client(wish.client)
    this.#log = log
    this.#registry = registry
    this.#wish = wish
    this.#name = known === undefined ? toHex(wish.client) : nameOfClient(known)
    this.#reader = known?.reader
    // Up to 0.6.0, a grant from before its statistics stayed without effect. It gets one only if this call repeats it.
    const present = (known?.grants ?? []).flatMap((each) =>
      joinGrants(given.named, [each]).length === given.named.length ? resolveGrants(registry, [each]) : [each],
    )
    // A call that only asks for the keys must not make a temporary grant permanent.
    const asksForKeys = ({ namespaces, operations, notAfter }: Grant) =>
      wish.read &&
      notAfter === undefined &&
      operations.join() === 'read' &&
      findGrant(present, namespaces, 'read', logTimeOf(log))?.notAfter !== undefined
    this.grants = wish.add
      ? joinGrants(
          present,
          wish.named.filter((each) => !asksForKeys(each)),
        )
      : [...wish.named]
    this.surplus = openedBy(log, wish.client, registry).filter(
      ({ namespaces }) => namespaces.length > 0 && !namespaces.some((name) => this.#allows(this.grants, name)),
    )
    this.#wanted = this.#keysetsOf((name) => this.#allows(wish.named, name))
    // The registry refuses the grants of an unknown or revoked client, and says why.
    if (wish.read && known !== undefined && known.revoked === undefined) this.#requireGivable()
  }

  /** The surplus keysets that the client was once allowed to read. A reader of public ciphertext may never have had a grant. */
  lost(before: readonly Grant[]): NamedKeyset[] {
    const under = (grants: readonly Grant[]) =>
      this.surplus.filter(({ namespaces }) =>
        namespaces.some((name) => findGrant(grants, name, 'read', 0) !== undefined),
      )
    const lost = under(before)
    if (lost.length === this.surplus.length) return lost
    return under([...before, ...grantsEverGiven(this.#log.view.current.registry, this.#wish.client)])
  }

  /** The keysets of the namespaces that only the earlier grants allow the client to read. */
  closedSince(before: readonly Grant[]): KeysetEntry[] {
    return this.#keysetsOf((name) => this.#allows(before, name, 0) && !this.#allows(this.grants, name))
  }

  /**
   * Warns of the grants that return without the key that the client once had. A client that never had the key, or that kept its
   * grant when it lost the key, is probably meant to fetch only ciphertext.
   */
  keysNotReturned(before: readonly Grant[]): Warning[] {
    if (this.#wish.read) return []
    const names = this.#wanted
      .filter((each) => !this.#isReaderOf(each) && this.#wasMemberOf(each))
      .flatMap(({ id }) => this.#named(id).namespaces)
      .filter((name) => this.#allows(this.#wish.named, name) && !this.#allows(before, name))
    if (names.length === 0) return []
    const message = `${this.#name} may read ${shownNames(names)} again, but has lost the key, so it cannot decrypt new values. Repeat this change with \`read: true\` (in the command, --read). Values that were written meanwhile then need a rewrap. To suspend a client and leave it its keys, pass \`takeKeys: false\` (in the command, --keep-keys).`
    return [{ code: 'grant-without-key', severity: 'warning', message }]
  }

  /** The namespaces whose keys the client would be given. */
  get opened(): string[] {
    const given = this.#wish.read ? this.#wanted.filter((each) => !this.#isReaderOf(each)) : []
    return given.flatMap(({ id }) => this.#named(id).namespaces)
  }

  /** Says, for each wanted keyset with older data that the client cannot open, how to change that. */
  async closedData(): Promise<(Warning & NamedKeyset)[]> {
    const closed: (Warning & NamedKeyset)[] = []
    for (const entry of this.#wanted)
      await this.#olderData(entry, (warning) => closed.push({ ...warning, ...this.#named(entry.id) }))
    return closed
  }

  /** The namespaces that the given keys would open although no grant allows it, because they share a keyset. */
  get openedBeyond(): string[] {
    return this.opened.filter((name) => !this.#allows(this.grants, name))
  }

  /** Whether the client can read a namespace once its keys follow its grants. */
  willRead({ name, keyset, readPolicy }: NamespaceDefinition): boolean {
    if (readPolicy !== readPolicies.public && !this.#allows(this.grants, name)) return false
    if (this.surplus.some((each) => equalBytes(each.keyset, keyset))) return false
    const entry = this.#registry.keyset(keyset)!
    return this.#isReaderOf(entry) || (this.#wish.read && this.#wanted.some(({ id }) => equalBytes(id, keyset)))
  }

  /**
   * With `read`, rotates the wanted keysets that the client lacks.
   * @returns all wanted keysets that it may still read.
   * @throws as {@link mayStillRead}.
   */
  async giveKeys(operator: Operator, events: EventSender): Promise<GivenKeyset[]> {
    // The comparison of keys and grants reports only clients with reader keys.
    if (this.#reader === undefined && this.#wanted.length > 0) {
      const names = this.#wanted
        .flatMap(({ id }) => this.#named(id).namespaces)
        .filter((name) => this.#allows(this.#wish.named, name))
      const message = `${this.#name} gets no key, so its grants to read ${shownNames(names)} let it fetch only ciphertext. ${becomingReader}.`
      events.warn({ code: 'grant-without-key', severity: 'info', message })
    }
    // Another call may take the grant away, or revoke the client, between any two events of this one.
    const mayHave = ({ id }: KeysetEntry) => mayStillRead(events.registry, this.#wish.client, id, logTimeOf(this.#log))
    const wanted = this.#wish.read ? this.#wanted : []
    for (const entry of wanted.filter((each) => !this.#isReaderOf(each)))
      await rotateWith(operator, this.#log.keyring, entry.id, this.#reader!, () => mayHave(entry))
    const given: GivenKeyset[] = []
    for (const entry of wanted.filter(mayHave))
      given.push({ ...this.#named(entry.id), ...(await this.#olderData(entry, (warning) => events.warn(warning))) })
    return given
  }

  /** @param entry - the keyset before the rotation. */
  async #olderData(entry: KeysetEntry, warn: Warn): Promise<Pick<GivenKeyset, 'older' | 'opensOlder'>> {
    if (!(await this.#lacksData(entry))) return { opensOlder: true, older: undefined }
    const { id, suite } = entry
    const { namespaces } = this.#named(id)
    const isOfValues = suite === suites.hpkeXwing
    const advise = (message: string, older?: string) => {
      warn({ code: 'older-data-closed', severity: 'info', message })
      return { opensOlder: false, older }
    }
    const cannot = `${this.#name} cannot open ${isOfValues ? 'older values' : 'sums with older amounts'} of ${shownNames(namespaces)}.`
    // Both roles in a rekey of vectors need the old key, so the client can take neither.
    const others = [...entry.readers.values()].filter((reader) => !this.#isIt(reader))
    if (suite === suites.bfv2048 || (suite === suites.bfv4096 && others.length < 2)) {
      return advise(
        `${cannot} Only an invitation can give it their keys: pass a new request of its \`cipherlog join\` to \`cipherlog clients add --read\`. If it runs from a secret, add a new client instead.`,
      )
    }
    const older = `cipherlog keys ${isOfValues ? 'rewrap' : 'rekey'} ${shownName(namespaces[0]!, this.#registry)}`
    const hasIndexes = namespaces.some((name) => this.#registry.indexesOf(name)?.definitions !== undefined)
    const until = hasIndexes ? ' Until then it can neither write nor look up where there are indexes.' : ''
    const second =
      suite === suites.bfv4096 ? ' together with a second reader of the older keys, or invite it again' : ''
    return advise(`${cannot} If it should, run \`${older}\`${second}.${until}`, older)
  }

  async #lacksData(entry: KeysetEntry): Promise<boolean> {
    const log = this.#log
    const lacking = lackingEpochs(this.#registry, this.#wish.client, entry)
    // A keyset that exists only in a draft has no data.
    if (lacking.length === 0 || log.view.current.registry.keyset(entry.id) === undefined) return false
    try {
      if (entry.suite === suites.hpkeXwing) return await hasEnvelopesOnlyUnder(log, entry.id, lacking)
      for (const keyEpoch of lacking) if ((await log.sumsUnder(entry.id, keyEpoch)).length > 0) return true
      return false
    } catch (error) {
      // An operator needs no grant, and may then be unable to look.
      if (error instanceof PolicyError) return true
      throw error
    }
  }

  #requireGivable(): void {
    if (this.#reader === undefined) {
      throw new RangeError(
        `the client ${this.#name} has no reader's key, so it cannot be given keys. Nothing was changed. ${becomingReader}`,
      )
    }
    for (const entry of this.#wanted.filter((each) => !this.#isReaderOf(each))) {
      const names = shownNames(this.#named(entry.id).namespaces)
      if (entry.readers.size >= readersMax[entry.suite]) {
        throw new RangeError(
          `the key of ${names} has no room for another reader. Nothing was changed. Remove one with \`cipherlog keys rotate --without\`, or add only the grants of other namespaces`,
        )
      }
      if (localReaders([this.#log.keyring], this.#log.cluster, [...entry.readers.values()]).length > 0) continue
      throw new CipherlogError(
        'ERR_KEY_MISSING',
        `This keyring is no reader of ${names}, so it cannot give that key. Nothing was changed. Have a reader make this change, or add only the grants of other namespaces.`,
      )
    }
  }

  /** @param logTime - 0 counts expired grants too. */
  #allows(grants: readonly Grant[], name: string, logTime = logTimeOf(this.#log)): boolean {
    return allowsKey(this.#registry, grants, name, logTime)
  }

  #named(keyset: Uint8Array): NamedKeyset {
    return { keyset, namespaces: namespacesOf(this.#registry, keyset) }
  }

  #isIt({ signingKey }: KeysetMember): boolean {
    return this.#reader !== undefined && equalBytes(signingKey, this.#reader.signingKey)
  }

  #isReaderOf({ readers }: KeysetEntry): boolean {
    return [...readers.values()].some((member) => this.#isIt(member))
  }

  #wasMemberOf({ versions }: KeysetEntry): boolean {
    return [...versions.values()].some(({ members }) => members.some((member) => this.#isIt(member)))
  }

  /** A poll has no readers. */
  #keysetsOf(isChosen: (namespace: string) => boolean): KeysetEntry[] {
    const chosen = this.#registry.namespaces().filter(({ name, poll }) => !poll && isChosen(name))
    return [...new Set(chosen.map(({ keyset }) => this.#registry.keyset(keyset)!))]
  }
}

function grantsEverGiven(registry: Registry, client: Uint8Array): Grant[] {
  const grants: Grant[] = []
  for (let number = 1; number <= registry.head.number; number++) {
    const { operation } = decodeKeyEvent(registry.signedEvent(number)).event
    if ('grants' in operation && equalBytes(operation.client, client)) grants.push(...operation.grants)
  }
  return grants
}

const becomingReader =
  'To make it a reader, have it run `cipherlog join` in its folder, and pass that request to `cipherlog clients add --read`. If it runs from a secret, add a new client instead'
