/**
 * The value that `ifPosition` names, for {@link file://../write/erasure-guard.ts}.
 *
 * One replica's claim that the value is still there is enough, because a replica that hides an erasure could as well keep the
 * erased data. The claim that it is gone makes a write fail, so it needs a later value or a quorum.
 */
import { emitWarning } from '@cipherlog/core'
import type { NameScope } from '../keys/names.ts'
import type { Deadline } from '../model/deadline.ts'
import { noResult } from '../model/errors.ts'
import { isGone, type ProvenPut } from '../read/proven-put.ts'
import type { Reader } from '../read/reader.ts'
import { locate, parsePosition } from '../verify/positions.ts'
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

  async warnIfOutlivedBy(copy: string, deadline: Deadline | undefined): Promise<void> {
    const { writer } = this.#parts
    const { namespace, partition } = this.#scope
    // The caller must learn of the rejection even if these reads fail.
    const isOutlived = await ifReadable(writer, this.#scope, deadline, async () => {
      // This read also makes the replica catch up with the erasure.
      if (this.#isIt(await this.#newest())) return false
      return (await this.#isWithheld(this.position)) && !(await this.#isWithheld(copy))
    }).catch((error: unknown) => noResult(error) ?? 'unknown')
    if (isOutlived === false || isOutlived === undefined) return
    const where = partition === undefined ? namespace : `partition ${JSON.stringify(partition)} of ${namespace}`
    const mayBeDropped = writer.view.current.registry.namespace(namespace)!.retention !== undefined
    const finding =
      isOutlived === true
        ? `a replica reports that the value which it was to replace has been erased${mayBeDropped ? ' or dropped by retention' : ''}`
        : 'no replica has said in time whether the value which it was to replace has been erased'
    emitWarning({
      code: 'write-outlives-erasure',
      severity: 'warning',
      message: `A write to ${JSON.stringify(this.#name)} in ${where} was rejected, and ${finding}. The rejected write stays on the log at ${copy}, where readers can decrypt it. ${isOutlived === true ? 'A' : 'If the value was erased, a'} second erasure of the name or its partition removes that copy, and later writes too.`,
    })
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

  /** Whether a replica refuses this reader the body of a command in the namespace. */
  async #isWithheld(position: string): Promise<boolean> {
    const { logs } = this.#parts.writer.view
    const { namespace } = this.#scope
    return logs.readingSuccessorOf(await logs.require(parsePosition(position).origin), async ({ view, replicas }) => {
      const { generation, leaf, command } = await locate(view.lineage, position)
      const query = { fromLeaf: leaf, lastLeaf: leaf, namespace, generation, bodies: { commands: [command!] } }
      const over = new AbortController()
      try {
        return await replicas.read(async (connection) => {
          for await (const found of connection.readLeaves(query, over.signal)) {
            if (found.leaf === leaf) return found.withheld?.includes(command!) === true
          }
          // The position is not of a command in this namespace.
          return false
        })
      } finally {
        over.abort()
      }
    })
  }
}
