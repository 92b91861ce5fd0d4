/** The network of the SDK's handles. It makes single calls fail, and keeps a piece of each ciphertext and key that is sent. */
import type { Connection, Dial } from '@cipherlog/client'
import { CipherlogError, decode, ProposalOutcomeUnknownError, toHex } from '@cipherlog/core'
import { commandBundle, entryKinds, signedCommandBundle, splitBodies } from '@cipherlog/format'
import { nodeDial } from '../../../packages/client/src/node/node-connection.ts'
import { filesNamespace } from '../model.ts'
import { sleep } from './sleep.ts'

export const failingCalls = [
  'propose',
  'values',
  'list',
  'history',
  'envelope',
  'receipt',
  'newestReceipt',
  'checkpoint',
  'groups',
  'leaf',
  'tile',
  'session',
  'keyEvents',
  'findEnvelope',
  'findLeaves',
  'findCommand',
  'cell',
  'confirm',
  'confirmLeaves',
  'envelopesById',
] as const

/** `refused`: the request is not sent. `lost`: the answer is lost. `stalled`: no answer comes until the transport gives up. */
export const failures = ['refused', 'lost', 'stalled'] as const
type Failure = (typeof failures)[number]

/** The transport's limit for one call. */
const stallMs = 20_000

export class Wire {
  /** Calls stall only while this is true: a write that stalls may rightly end with an unknown outcome. */
  mayStall = false
  stalls = 0
  /** Resolves once no call is stalled. */
  stallsEnded: Promise<unknown> = Promise.resolve()
  /** Pieces of the ciphertexts that were sent since the last {@link Wire.take}. */
  #ciphertexts: Buffer[] = []
  /** Pieces of the wrapped keys of subjects, likewise. */
  #wraps: Buffer[] = []
  /** The envelopes that commands have named, likewise. */
  readonly #envelopes = new Set<string>()
  /** Pieces of the parts of files, in hex, since the last {@link Wire.takeParts}. */
  readonly #parts: string[] = []
  readonly #armed = new Map<string, Failure>()
  readonly #seen = new Set<string>()

  /** What happens around the next bundle of commands. It gets the function that sends the bundle. */
  #aroundBundle: ((send: () => unknown) => Promise<unknown>) | undefined

  /** Pass undefined if the expected bundle was not sent. */
  aroundNextBundle(around: ((send: () => unknown) => Promise<unknown>) | undefined): void {
    this.#aroundBundle = around
  }

  failOnce(call: string, failure: Failure): void {
    this.#armed.set(call, failure)
  }

  take(): { readonly ciphertexts: Buffer[]; readonly wraps: Buffer[]; readonly envelopes: number } {
    const envelopes = this.#envelopes.size
    this.#envelopes.clear()
    return { ciphertexts: this.#ciphertexts.splice(0), wraps: this.#wraps.splice(0), envelopes }
  }

  takeParts(max = Infinity): string[] {
    return this.#parts.splice(0, max)
  }

  readonly dial: Dial = (...args) => this.#watched(nodeDial({ kind: 'pinned' })(...args))

  #watched(connection: Connection): Connection {
    return new Proxy(connection, {
      get: (target, name: string) => {
        const member: unknown = Reflect.get(target, name)
        if (typeof member !== 'function') return member
        if (name === 'inGroup') return (group: Uint8Array) => this.#watched(target.inGroup(group))
        return (...args: unknown[]) => {
          const call = (): unknown => Reflect.apply(member, target, args)
          if (name === 'propose' && this.#record(args[0] as Parameters<Connection['propose']>[0])) {
            const around = this.#aroundBundle
            this.#aroundBundle = undefined
            if (around !== undefined) return around(call)
          }
          const failure = this.#armed.get(name)
          if (failure === undefined || (failure === 'stalled' && !this.mayStall)) return call()
          this.#armed.delete(name)
          return this.#fail(name, failure, call)
        }
      },
    })
  }

  async #fail(name: string, failure: Failure, call: () => unknown): Promise<never> {
    if (failure === 'refused') throw new CipherlogError('ERR_UNAVAILABLE', 'The model test refuses this call once.')
    if (failure === 'stalled') {
      this.stalls++
      await (this.stallsEnded = sleep(stallMs))
    } else await call()
    if (name === 'propose') throw new ProposalOutcomeUnknownError()
    throw new CipherlogError(
      failure === 'lost' ? 'ERR_UNAVAILABLE' : 'ERR_CANCELED',
      'The model test loses this answer.',
    )
  }

  /** @returns whether the entry has other commands than envelopes. */
  #record({ kind, signed, body }: Parameters<Connection['propose']>[0]): boolean {
    if (kind !== entryKinds.commandBundle) return false
    const { heads } = decode(commandBundle, decode(signedCommandBundle, signed)[0])
    for (const { envelope } of heads) if (envelope !== undefined) this.#envelopes.add(toHex(envelope))
    for (const [i, { ciphertext, wraps }] of splitBodies(heads, body).entries()) {
      const part = heads[i]!.op === 'envelope' ? wraps : ciphertext
      // An entry of an index holds nothing of its record, and its key belongs to no subject.
      if (part === undefined || heads[i]!.namespace.endsWith('.indexes')) continue
      // The end of a part is a tag or a ciphertext, so it is random.
      const piece = Buffer.from(part.subarray(-16))
      if (this.#seen.has(toHex(piece))) continue
      this.#seen.add(toHex(piece))
      // The other records of files are shorter.
      if (part !== wraps && heads[i]!.namespace === filesNamespace && part.length > 4096) this.#parts.push(toHex(piece))
      ;(part === wraps ? this.#wraps : this.#ciphertexts).push(piece)
    }
    return heads.some(({ op }) => op !== 'envelope')
  }
}
