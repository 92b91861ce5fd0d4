/**
 * Decides which contents a reader gets. Contents of a public namespace are for anybody. Those of other namespaces are
 * for clients with a grant for the operation `read` there. The right to write includes no right to read.
 *
 * A reader proves its identity by signing the request itself (docs/reference/protocol.md "Reads"). The replica answers only after
 * it has applied every entry that was acknowledged before, so a revocation takes effect at once on every replica.
 * Grants are checked again for each leaf of a watch, which therefore ends its contents as soon as the replica has
 * applied the revocation.
 */
import type { SignedReader } from '@cipherlog/api'
import { CipherlogError, encode, equalBytes, PolicyError, type Clock } from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { verifyLabelled } from '@cipherlog/crypto/signature'
import { readPolicies, readRequest, readRequestMsMax, type CommandHead, type ReadRequest } from '@cipherlog/format'
import type { Ledger } from '@cipherlog/machine'
import { clusterNow } from '../cluster-time.ts'

/** The signed fields of a read request that the replica takes from the request itself. */
export type ReadAsked = Omit<ReadRequest, 'version' | 'cluster' | 'client' | 'time' | 'replica'>

/**
 * The sender of a request; `client` is undefined for an anonymous reader. For a client, every entry that was
 * acknowledged before the request is applied.
 */
export interface Asker {
  readonly client: Uint8Array | undefined
}

const anonymous: Asker = { client: undefined }

export interface ReadPermissionOptions {
  readonly ledger: Pick<Ledger, 'registry' | 'logTime' | 'reads'>
  readonly clock: Pick<Clock, 'now'>
  /** The peer id of this replica, 16 bytes. */
  readonly self: Uint8Array
  /** Resolves once every entry that was acknowledged before the call is applied here. */
  readonly caughtUp: () => Promise<void>
}

export class ReadPermission {
  readonly #options: ReadPermissionOptions

  constructor(options: ReadPermissionOptions) {
    this.#options = options
  }

  /**
   * Finds out who the reader is. Requests for public contents are not checked, so that they work without a quorum and
   * with a wrong clock.
   * @param reader - undefined if the request is not signed.
   * @throws PolicyError `ERR_POLICY_READ` if the signature is not that of a known client, for this request, this
   *   replica and this time.
   */
  async identify(reader: SignedReader | undefined, asked: ReadAsked): Promise<Asker> {
    if (reader === undefined || this.#isPublic(asked)) return anonymous
    const { clock, caughtUp, ledger } = this.#options
    const { client, time, replica, signature } = reader
    const late = clusterNow(clock) - time
    if (Math.abs(late) > readRequestMsMax) {
      const seconds = Math.round(Math.abs(late) / 1000)
      throw refused(
        'time',
        `was signed ${seconds} s ${late > 0 ? 'before' : 'after'} the time of this replica; correct the clocks`,
      )
    }
    if (replica !== undefined && !this.#isSelf(replica)) throw refused('replica', 'was signed for another replica')
    // The client may have been added or revoked a moment ago.
    await caughtUp()
    const { registry } = ledger
    const known = registry.client(client)
    if (known === undefined) throw refused('client', 'comes from a client that the log does not know')
    const signed = encode(readRequest, {
      version: 1,
      cluster: registry.cluster,
      client,
      time,
      ...(replica === undefined ? {} : { replica }),
      ...asked,
    })
    if (!verifyLabelled(known.publicKey, labels.readRequest, signed, signature)) {
      throw refused('signature', 'does not have the signature of its client')
    }
    return { client }
  }

  /**
   * Checks a request for values of one namespace. Resolves once it may be answered.
   * @throws CipherlogError `ERR_NOT_FOUND`; PolicyError `ERR_POLICY_READ`
   */
  async admit(
    reader: SignedReader | undefined,
    asked: ReadAsked & { readonly namespace: string; readonly linearizable: boolean },
  ): Promise<void> {
    const asker = await this.identify(reader, asked)
    // For a client, `identify` has already waited for the log.
    if (asked.linearizable && asker.client === undefined) await this.#options.caughtUp()
    this.require(asker, asked.namespace)
  }

  #isSelf(tlsKey: Uint8Array): boolean {
    const { ledger, self } = this.#options
    const { registry } = ledger
    const listed = [
      ...registry.cosignerSets.flatMap(({ set }) => set.members),
      ...registry.nodes().map((node) => node.member),
    ]
    return listed.some((member) => equalBytes(member.peerId, self) && equalBytes(member.tlsKey, tlsKey))
  }

  /**
   * Whether the asker may read contents of a namespace now. Commands for an unknown namespace were rejected, and have
   * no contents to hide.
   */
  mayRead({ client }: Asker, namespace: string): boolean {
    const { ledger, clock } = this.#options
    const { registry, logTime } = ledger
    if (registry.namespace(namespace) === undefined) return true
    // The log's time does not advance while nobody writes.
    return registry.mayRead(client, namespace, Math.max(logTime, clusterNow(clock)))
  }

  allIsPublic(): boolean {
    return this.#options.ledger.registry.namespaces().every(({ readPolicy }) => readPolicy === readPolicies.public)
  }

  /** Whether everything requested is public. Read policies never change, so it stays public. */
  #isPublic({ namespace, envelope }: ReadAsked): boolean {
    const { ledger } = this.#options
    if (namespace !== undefined) return ledger.registry.namespace(namespace)?.readPolicy === readPolicies.public
    const keyset = envelope && ledger.reads.envelope(envelope)?.envelope.keyset
    return keyset !== undefined && this.mayReadKeyset(anonymous, keyset)
  }

  /**
   * Whether the asker may read an envelope of this keyset. It may if it can read any namespace of the keyset, since the
   * envelope opens the contents of all of them.
   */
  mayReadKeyset(asker: Asker, keyset: Uint8Array): boolean {
    return this.#options.ledger.registry
      .namespaces()
      .some((namespace) => equalBytes(namespace.keyset, keyset) && this.mayRead(asker, namespace.name))
  }

  /** @throws CipherlogError `ERR_NOT_FOUND` if there is no such namespace; PolicyError `ERR_POLICY_READ`. */
  require(asker: Asker, namespace: string): void {
    // A misspelt name must not look like an empty namespace.
    if (this.#options.ledger.registry.namespace(namespace) === undefined) {
      throw new CipherlogError('ERR_NOT_FOUND', `There is no namespace ${namespace}; check the spelling.`, {
        details: { namespace },
      })
    }
    if (!this.mayRead(asker, namespace)) throw notGranted(`The namespace ${namespace}`, asker)
  }

  /**
   * Commands of a bundle whose contents the asker may not read.
   * @param asked - the requested namespace. From other namespaces only public contents are returned. Undefined: all
   *   were requested.
   */
  withheld(asker: Asker, heads: readonly CommandHead[], asked?: string): number[] {
    const known = new Map<string, boolean>()
    return heads.flatMap(({ namespace }, command) => {
      const isAsked = asked === undefined || asked === namespace
      const may = known.get(namespace) ?? this.mayRead(isAsked ? asker : anonymous, namespace)
      known.set(namespace, may)
      return may ? [] : [command]
    })
  }
}

export function notGranted(what: string, { client }: Asker): PolicyError {
  const why =
    client === undefined
      ? 'can be read only with a request that a client has signed'
      : 'can be read only with a grant for the operation read, which this client does not have'
  return new PolicyError('ERR_POLICY_READ', `${what} ${why}; ask an operator.`, {
    details: { reason: client === undefined ? 'unsigned' : 'grant' },
  })
}

function refused(reason: string, what: string): PolicyError {
  return new PolicyError('ERR_POLICY_READ', `The request ${what}.`, { details: { reason } })
}
