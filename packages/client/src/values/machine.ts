/**
 * The handle of an application's own state machine. A call carries the state that it starts from, so a reader computes a
 * name's state from its newest proven call, and takes no state on a replica's word.
 */
import { valuesMax } from '@cipherlog/api'
import {
  CipherlogError,
  concatBytes,
  emptyBytes,
  encode,
  equalBytes,
  errorCode,
  PolicyError,
  toHex,
} from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { verdicts, type NamespaceDefinition } from '@cipherlog/format'
import {
  firstRefusal,
  fromJson,
  lossInJson,
  machineCall,
  runCall,
  runnerFor,
  toJson,
  type DefinedMachine,
  type MachineDefinition,
  type MachineRecord,
} from '@cipherlog/registry'
import { checkArgument, checkOptions, type OptionKinds } from '@cipherlog/value/arguments'
import { checkedName, decodeContent, type WrittenValue, type Value } from '@cipherlog/value/content'
import { withDeadline, callOptionKinds, type CallOptions, type Deadline } from '../model/deadline.ts'
import { RejectedError } from '../model/errors.ts'
import { isProblemOfValue, wrongName } from '../model/value-problems.ts'
import { keyOfCursor } from '../read/list-cursor.ts'
import { readPage, type ListOptions } from '../read/listing.ts'
import { isGone, type ProvenPut } from '../read/proven-put.ts'
import type { Reader } from '../read/reader.ts'
import { readEachWithDeadline, readWithDeadline } from '../transport/read-retries.ts'
import { findNamespace } from '../trust/namespaces.ts'
import type { Done } from '../write/done.ts'
import type { Writer } from '../write/writer.ts'
import { tryCall } from './machine-trial.ts'

/** Each retry of a call means that another call has changed the name in between. */
const attemptsMax = 100
const saltBytes = 32

type OperationOf<D extends MachineDefinition> = keyof D['operations'] & string
type InputsOf<D extends MachineDefinition, Op extends OperationOf<D>> = Parameters<D['operations'][Op]['apply']>
type StateOf<D extends MachineDefinition> = NonNullable<InputsOf<D, OperationOf<D>>[0]>

export interface MachineCallOptions<Args, T> extends CallOptions {
  /** The arguments of the operation, as JSON of at most 1,920 bytes. Servers see them. */
  readonly args?: Args
  /** The sealed value, for exactly those operations that have `seals`. */
  readonly value?: WrittenValue<T>
}

/** A call was applied, or the machine has refused it for one of its `refusals`. */
export type MachineAnswer<Refusal = string> =
  | { readonly refused: undefined; readonly done: Done }
  | { readonly refused: Refusal; readonly done?: undefined }

/** A name of a machine's namespace. */
export interface MachineEntry<State, T> {
  readonly name: string
  readonly state: State
  /** The sealed value. Undefined if no call has brought one. */
  readonly value: T | undefined
  /** The proven position of the newest call, as `origin#leaf.command`. */
  readonly position: string
  /** Pass this as `after` to continue a list after this entry. */
  readonly cursor: string
}

export type MachineListOptions = Pick<ListOptions, keyof CallOptions | 'after' | 'onProblem'>

const machineListOptionKinds: OptionKinds<MachineListOptions> = {
  ...callOptionKinds,
  after: ['string'],
  onProblem: ['function'],
}

interface PendingCall {
  readonly op: string
  readonly name: string
  readonly args: Uint8Array
  readonly salted: Uint8Array | undefined
  /** The position of the state from which the last attempt started. */
  triedFrom?: string | undefined
}

/** The newest call of a name, the reader of its log, and the record that it has left. */
interface Newest {
  readonly put: ProvenPut
  readonly reader: Reader
  readonly record: MachineRecord
}

/** A handle for the namespace of an application's own state machine. Each name has a state and a sealed value of type `T`. */
export class Machine<D extends MachineDefinition = MachineDefinition, T = Value> {
  readonly namespace: string
  readonly #machine: DefinedMachine<D>
  readonly #reader: Reader
  readonly #writer: Writer

  constructor(namespace: string, machine: DefinedMachine<D>, reader: Reader, writer: Writer) {
    if (!(machine?.code instanceof Uint8Array) || machine.definition === undefined) {
      throw new TypeError('the machine must be the result of `await loadMachine(file)`')
    }
    this.namespace = namespace
    this.#machine = machine
    this.#reader = reader
    this.#writer = writer
  }

  /**
   * Calls an operation on a name. It reads the name first, and repeats the call if another one comes in between.
   * @throws TypeError, RangeError on an unknown operation, or on arguments or a value that do not fit. Nothing is sent then.
   * @throws CipherlogError `ERR_MACHINE_INVALID` if the machine is not deterministic, or returns what JSON cannot hold.
   * @throws RejectedError `ERR_REJECTED_COMMAND` if the operation throws, loops or returns no valid outcome, with the reason in `cause`;
   *   `ERR_REJECTED_CHANGED` after a hundred conflicts; otherwise as {@link Machine.get} and `Kv.put`.
   */
  async call<Op extends OperationOf<D>>(
    op: Op,
    name: string,
    options: MachineCallOptions<InputsOf<D, Op>[1], T> = {},
  ): Promise<MachineAnswer<D['refusals'][number]>> {
    checkArgument('the options of call()', options, 'object')
    const { args, value, ...others } = options
    // `args` and `value` may have any type. They are listed so that the error for a misspelt option names them.
    checkOptions('call', others, { args: [], value: [], ...callOptionKinds })
    const { operations, refusals } = this.#machine.definition
    if (!Object.hasOwn(operations, op)) {
      throw new TypeError(`the machine has no operation ${op}; choose from ${Object.keys(operations).join(', ')}`)
    }
    if ((operations[op]!.seals === true) !== (value !== undefined)) {
      throw new TypeError(
        value === undefined ? `${op} needs a value to seal` : `${op} does not seal a value; omit the option value`,
      )
    }
    const stored = checkedName(name)
    const writer = this.#writer
    const salted =
      value === undefined ? undefined : concatBytes(writer.random.bytes(saltBytes), writer.encode('', value as Value))
    const loss = lossInJson(args, 'args', true)
    if (loss !== undefined) throw new TypeError(`JSON cannot hold the arguments: ${loss}`)
    const call: PendingCall = { op, name: stored, args: toJson(args), salted }
    return withDeadline(writer.clock, others, (deadline) =>
      writer.queue.run(JSON.stringify(['call', this.namespace, stored]), async () => {
        for (let attempt = 1; ; attempt++) {
          try {
            return { refused: undefined, done: await this.#attempt(call, deadline) }
          } catch (error) {
            const refused = error instanceof RejectedError ? refusals[error.verdict - firstRefusal] : undefined
            if (refused !== undefined) return { refused }
            if (errorCode(error) !== 'ERR_REJECTED_CHANGED' || attempt === attemptsMax) throw error
          }
        }
      }),
    )
  }

  /**
   * Reads the state and the value of a name, linearizably. Returns undefined if the replica knows none.
   * @throws PolicyError `ERR_POLICY_NAMESPACE` if the namespace runs other code; CipherlogError `ERR_OPEN_FAILED` if a
   *   caller has replaced the value in an operation that keeps it; otherwise as `Kv.get`.
   */
  async get(name: string, options: CallOptions = {}): Promise<MachineEntry<StateOf<D>, T> | undefined> {
    checkOptions('get', options, callOptionKinds)
    const stored = checkedName(name)
    return readWithDeadline(this.#reader.context.replicas, options, async () => {
      await this.#checkNamespace()
      const newest = await this.#newest(this.#keyOf(stored))
      return newest && this.#entryOf(newest)
    })
  }

  /** Yields all names, in a stable but arbitrary order. Throws as {@link Machine.get}. */
  list(options: MachineListOptions = {}): AsyncGenerator<MachineEntry<StateOf<D>, T>> {
    checkOptions('list', options, machineListOptionKinds)
    return readEachWithDeadline<MachineEntry<StateOf<D>, T>>(this.#reader.context.replicas, options, ({ last }) =>
      this.#listAfter(last?.cursor ?? options.after ?? '', options),
    )
  }

  async *#listAfter(cursor: string, { onProblem }: MachineListOptions): AsyncGenerator<MachineEntry<StateOf<D>, T>> {
    await this.#checkNamespace()
    const { context } = this.#reader
    let after: Uint8Array | undefined = keyOfCursor(cursor)
    while (after !== undefined) {
      const query: Parameters<typeof readPage>[1] = {
        namespace: this.namespace,
        prefix: emptyBytes,
        after,
        max: valuesMax,
        linearizable: true,
      }
      const { reader, puts, next } = await context.view.logs.unlessEnded(() => readPage(context, query))
      for (const put of puts) {
        const newest = this.#replay(put, reader)
        if (newest === undefined) continue
        const entry = await this.#entryOf(newest).catch((error: unknown) => {
          if (onProblem === undefined || !isProblemOfValue(error)) throw error
          onProblem({ position: positionOf(put), client: put.client, error })
        })
        if (entry !== undefined) yield entry
      }
      after = next
    }
  }

  async #attempt(call: PendingCall, deadline: Deadline | undefined): Promise<Done> {
    const { key, before, salted, from } = await this.#writer.contexts.beforeSending(deadline, async () => {
      await this.#checkNamespace()
      const key = this.#keyOf(call.name)
      const newest = await this.#newest(key)
      const before: MachineRecord = newest?.record ?? [emptyBytes, emptyBytes]
      return {
        key,
        before,
        from: newest && positionOf(newest.put),
        salted: call.salted ?? (newest && (await this.#open(newest)).salted) ?? emptyBytes,
      }
    })
    if (from !== undefined && from === call.triedFrom) {
      throw new CipherlogError(
        'ERR_MACHINE_INVALID',
        `The call at ${from} gives another state here than on the replicas: the machine is not deterministic. Test it with findNondeterminism.`,
      )
    }
    call.triedFrom = from
    const place = { namespace: this.namespace, machine: 'application', op: call.op, key } as const
    const args = encode(machineCall, [before, call.args, digestOf(salted)])
    const { identity, clock, view } = this.#writer
    const isIsolated = this.#definition.application!.isolated === true
    const failure = tryCall(
      this.#machine,
      isIsolated,
      { op: call.op, args },
      identity.client,
      Math.max(clock.now(), view.logTime),
    )
    if (failure !== undefined) throw notSent(call.op, failure.cause)
    return this.#writer.write(
      { place, content: this.#writer.encode(call.name, salted), encodedArgs: args },
      { deadline, isRetried: true },
    )
  }

  get #definition(): NamespaceDefinition {
    return this.#writer.view.current.registry.namespace(this.namespace)!
  }

  async #checkNamespace(): Promise<void> {
    const { machine, application } = await findNamespace(this.#writer.view, this.namespace, 'application')
    const { code } = this.#machine
    if (equalBytes(application!.code, code)) return
    throw new PolicyError(
      'ERR_POLICY_NAMESPACE',
      `The namespace ${this.namespace} runs ${machine} version ${application!.version} with code ${toHex(application!.code)}, not ${toHex(code)}; load that module.`,
    )
  }

  /** A name keeps its stored key when the name key is rotated. With a second key, its state would begin anew. */
  #keyOf(name: string): Uint8Array {
    const { names } = this.#reader
    return names.keyOf(this.namespace, name, undefined, names.versionsOf(this.namespace).first)
  }

  #newest(key: Uint8Array): Promise<Newest | undefined> {
    const query = { namespace: this.namespace, key, linearizable: true }
    return this.#reader.at(this.namespace, key, async (reader) => {
      const put = await reader.context.replicas.read((connection) => reader.valueOn(connection, query))
      return put === undefined || isGone(put) ? undefined : this.#replay(put, reader)
    })
  }

  /** Returns undefined if the call has removed the name. */
  #replay(put: ProvenPut, reader: Reader): Newest | undefined {
    const { verdict, record } = runCall(runnerFor(this.#machine, this.#definition), put.head, put.client, put.logTime)
    if (verdict !== verdicts.applied) {
      throw new CipherlogError(
        'ERR_MACHINE_INVALID',
        `Replicas applied the call at ${positionOf(put)}, and the same machine rejects it here: it is not deterministic.`,
      )
    }
    reader.record(this.namespace, put)
    return record && { put, reader, record }
  }

  async #open({ put, reader, record: [, digest] }: Newest): Promise<{ name: string; salted: Uint8Array }> {
    const { name, value: salted } = await reader.open(put.client, put.head, put.ciphertext)
    if (!equalBytes(this.#keyOf(name), put.head.key!)) throw wrongName(put)
    if (salted instanceof Uint8Array && equalBytes(digestOf(salted), digest)) return { name, salted }
    throw new CipherlogError(
      'ERR_OPEN_FAILED',
      `Client ${toHex(put.client)} sealed a value at ${positionOf(put)} that does not match its call; write it again with an operation that seals.`,
    )
  }

  async #entryOf(newest: Newest): Promise<MachineEntry<StateOf<D>, T>> {
    const { put, record } = newest
    const { name, salted } = await this.#open(newest)
    const value = salted.length === 0 ? undefined : (decodeContent(salted.subarray(saltBytes)).value as T)
    const state = fromJson(record[0]) as StateOf<D>
    return { name, state, value, position: positionOf(put), cursor: toHex(put.head.key!) }
  }
}

/** The salt keeps servers from guessing the value. */
const digestOf = (salted: Uint8Array): Uint8Array => (salted.length === 0 ? emptyBytes : sha256(salted))

const positionOf = ({ origin, leaf, command }: ProvenPut): string => `${origin}#${leaf}.${command}`

function notSent(op: string, cause: unknown): RejectedError {
  const message = `The call was not sent, because replicas would reject it. On this client, ${op} fails with ${String(cause)}`
  return Object.assign(new RejectedError(verdicts.command, ''), { message, cause })
}
