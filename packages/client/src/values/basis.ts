/**
 * The value that `ifPosition` names, for {@link file://../write/erasure-guard.ts}.
 *
 * One replica's claim that the value is still there is enough, because a replica that hides an erasure could as well keep the
 * erased data. The claim that it is gone makes a write fail, so it needs a later value or a quorum.
 */
import { parsePosition } from '@cipherlog/format'
import type { NameScope } from '../keys/names.ts'
import type { Deadline } from '../model/deadline.ts'
import { isGone, type ProvenPut } from '../read/proven-put.ts'
import type { Reader } from '../read/reader.ts'
import type { Basis } from '../write/write.ts'
import type { Writer } from '../write/writer.ts'
import { ifReadable } from './subject.ts'

interface Parts {
  readonly reader: Reader
  readonly writer: Writer
}

export class ValueBasis implements Basis {
  readonly position: string
  readonly #parts: Parts
  readonly #scope: NameScope
  readonly #name: string

  constructor(parts: Parts, scope: NameScope, name: string, position: string) {
    this.#parts = parts
    this.#scope = scope
    this.#name = name
    this.position = position
  }

  async isGone(deadline: Deadline | undefined): Promise<boolean> {
    const { reader, writer } = this.#parts
    const isGoneNow = await ifReadable(writer, this.#scope, deadline, async () => {
      const put = await this.#newest()
      if (this.#isIt(put)) return false
      const { origin, leaf } = parsePosition(this.position)
      if (put?.origin === origin && put.leaf > leaf) return true
      return !this.#isIt((await reader.newestByQuorum(this.#scope, this.#name))?.put)
    })
    // A client that may not read cannot tell. It may have the position from a write of its own, so it must not be refused.
    return isGoneNow === true
  }

  async #newest(): Promise<ProvenPut | undefined> {
    const { reader } = this.#parts
    const isEarly = reader.earlyReads.applyTo(reader.earlyReads.beforeWrite)
    return (await reader.newest(this.#scope, this.#name, { linearizable: true, replicas: 'one', isEarly }))?.put
  }

  #isIt(put: ProvenPut | undefined): boolean {
    const { origin, leaf, command } = parsePosition(this.position)
    return put !== undefined && !isGone(put) && put.origin === origin && put.leaf === leaf && put.command === command
  }
}
