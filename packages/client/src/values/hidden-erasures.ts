/** Erasures of names and subjects that are known only as the log shows them: hidden. */
import { type CallLimits, type CallOptions, withinLimits } from '../model/deadline.ts'
import { type Done } from '../write/done.ts'
import { startHead, withBodies } from '../keys/seal-command.ts'
import { eraseHiddenSubjects } from './subject.ts'
import { eraseOperation, type Writer } from '../write/writer.ts'

/** A name of a kv namespace as the log shows it. */
export interface HiddenName {
  readonly namespace: string
  readonly key: Uint8Array
}

/** What a restore from an older backup has brought back. */
export interface HiddenErasures {
  readonly names: readonly HiddenName[]
  readonly subjects: readonly Uint8Array[]
}

/** Erases all values that a name had. */
export function eraseKey(
  writer: Writer,
  { namespace, key }: HiddenName,
  limits: CallLimits | undefined,
): Promise<Done> {
  const place = { namespace, machine: 'kv', op: eraseOperation, key, limits } as const
  return writer.write(
    place,
    ({ namespace: found, active: { keyEpoch } }) => {
      const head = startHead({ namespace: found, op: eraseOperation, keyEpoch, random: writer.random, key })
      return Promise.resolve(withBodies(head, {}))
    },
    { idempotencyKey: undefined, content: () => key },
  )
}

/** @returns the applied commands. @throws as `kv.erase` and `log.eraseSubject`. */
export function eraseHidden(
  writer: Writer,
  { names, subjects }: HiddenErasures,
  options: CallOptions,
): Promise<Done[]> {
  return withinLimits(writer.clock, options, async (limits) => {
    const done: Done[] = []
    for (const name of names) done.push(await eraseKey(writer, name, limits))
    return subjects.length === 0 ? done : [...done, ...(await eraseHiddenSubjects(writer, subjects, options))]
  })
}
