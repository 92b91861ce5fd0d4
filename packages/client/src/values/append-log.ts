/** `log`: sealed records in order. They are read with `watch`. */
import { checkOptions, type OptionKinds } from '../model/arguments.ts'
import type { WrittenValue, Value } from '../model/content.ts'
import { withDeadline } from '../model/deadline.ts'
import type { Done } from '../write/done.ts'
import { writeOptionKinds, type WriteOptions } from '../write/idempotency-key.ts'
import type { Writer } from '../write/writer.ts'
import { subjectOfWrite, subjectOptionKinds, type SubjectOptions } from './subject.ts'

const appendOptionKinds: OptionKinds<WriteOptions & SubjectOptions> = { ...writeOptionKinds, ...subjectOptionKinds }

/**
 * A handle for a `log` namespace, which holds sealed records of type `T` in order. Read them with `watch` or `read`.
 */
export class AppendLog<T = Value> {
  readonly namespace: string
  readonly #writer: Writer

  constructor(namespace: string, writer: Writer) {
    this.namespace = namespace
    this.#writer = writer
  }

  /**
   * Seals a record and appends it. Throws as `Kv.put`.
   * @param options.idempotencyKey - makes it safe to repeat the call for eight days: see {@link WriteOptions}.
   * @param options.subject - the person or thing that the record is about, so that it can be erased: see
   *   {@link SubjectOptions}.
   */
  async append(value: WrittenValue<T>, options: WriteOptions & SubjectOptions = {}): Promise<Done> {
    checkOptions('append', options, appendOptionKinds)
    const content = this.#writer.encode('', value as Value)
    const subject = subjectOfWrite(this.#writer, options)
    const place = { namespace: this.namespace, machine: 'log', op: 'append', subject } as const
    const { idempotencyKey } = options
    return withDeadline(this.#writer.clock, options, (deadline) =>
      this.#writer.write({ place, content }, { deadline, idempotencyKey }),
    )
  }
}
