/**
 * An application's own state machine over named records (docs/reference/protocol.md "Applications' state machines").
 * Replicas, auditors and readers all run {@link runCall}.
 *
 * Invariant: a call carries the state that it starts from, and replicas apply it only to that state. So the newest
 * applied call of a name proves the name's state to a reader, and replicas store only its position and a digest.
 */
import {
  bytes,
  decode,
  encode,
  equalBytes,
  InvariantViolation,
  toHex,
  tuple,
  utf8,
  utf8ToString,
} from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { verdicts, type CommandHead, type NamespaceDefinition, type Verdict } from '@cipherlog/format'

/** The facts of a call that the log supplies. */
export interface CallFacts {
  /** The id of the client that signed the call, in hex. */
  readonly client: string
  /** The log time of the call, in milliseconds since 1970. */
  readonly time: number
}

/** The next state of the name, its removal, or one of the machine's `refusals`. */
export type MachineOutcome<State> = { readonly state: State } | { readonly remove: true } | { readonly refuse: string }

export interface MachineOperation<State> {
  /** If true, a call brings a new sealed value. Other operations keep the value. */
  readonly seals?: boolean
  /**
   * Must be a pure function. If it throws, the call is rejected.
   * @param state - undefined if the name has none.
   * @param args - any JSON value that a client has sent, whatever type the function declares.
   */
  apply(state: State | undefined, args: never, facts: CallFacts): MachineOutcome<State>
}

/**
 * The default export of a machine's module. `State` must survive `JSON.stringify`. A client that calls the machine must be a reader,
 * because each call seals the value again. Names stay blinded with the name key of the namespace's creation.
 *
 * In isolation, each call begins with the module's initial variables, and may recurse about 300 levels. `Buffer` lacks `base64url`
 * and the methods for 64-bit integers. Versions of Node may strip types differently, so ship JavaScript if a call can use up its
 * memory. Never pass arguments to `eval` or `Function`, which would run the callers' code.
 *
 * A machine that needs other parts of Node needs `--no-isolation` or `isolated: false`. Only the caller's trial run then protects the
 * replicas. A nondeterministic state makes its name unusable, and a nondeterministic verdict makes audits and later backups fail.
 */
export interface MachineDefinition<State = unknown> {
  /** Lowercase letters, digits and dashes. */
  readonly name: string
  readonly version: number
  /** The reasons for which operations refuse a call. The first has verdict 65, the second 66, and so on. */
  readonly refusals: readonly string[]
  /** Named as a machine is, but not `envelope`, `erase`, `read`, `rekey`, `transact` or `check`. */
  readonly operations: Readonly<Record<string, MachineOperation<State>>>
}

/** A definition with the SHA-256 of its module. */
export interface DefinedMachine<Definition extends MachineDefinition = MachineDefinition> {
  readonly definition: Definition
  readonly code: Uint8Array
  /** Only `loadMachine` gives these. Without them, a client runs the definition as it is. */
  readonly runners?: MachineRunners | undefined
}

/** A definition as it runs in an isolated namespace, and in any other. A caller's trials also have a time limit. */
export interface MachineRunners extends Readonly<
  Record<'isolated' | 'isolatedTrial' | 'direct' | 'directTrial', MachineDefinition>
> {
  /** Why the module cannot run in isolation at all. */
  readonly problem: Error | undefined
}

/** The fields of an outcome, each as JSON. */
export type OutcomeAsJson = Readonly<Record<'refuse' | 'remove' | 'state', string | undefined>>

/** Takes the state and the arguments as JSON, or as empty text if they are undefined. */
type ApplyToJson = (state: string, args: string, facts: CallFacts) => OutcomeAsJson

interface IsolatedOperation extends MachineOperation<unknown> {
  readonly applyToJson: ApplyToJson
}

/** `JSON.stringify` recurses. An isolated operation therefore exchanges text, so that the stack of its caller decides no verdict. */
export function isolatedOperation(applyToJson: ApplyToJson): MachineOperation<unknown> {
  const operation: IsolatedOperation = {
    applyToJson,
    apply(state, args, facts) {
      const outcome = applyToJson(JSON.stringify(state) ?? '', JSON.stringify(args) ?? '', facts)
      return parseOutcome(outcome, JSON.parse)
    },
  }
  return operation
}

function parseOutcome<State>(
  { refuse, remove, state }: OutcomeAsJson,
  readState: (json: string) => State,
): MachineOutcome<State> {
  if (refuse !== undefined) return { refuse: JSON.parse(refuse) as string }
  if (remove === 'true') return { remove: true }
  if (remove !== undefined || state === undefined) throw noOutcome()
  return { state: readState(state) }
}

/** The definition that decides the calls of a namespace. */
export function runnerFor(
  { definition, runners }: DefinedMachine,
  { application }: NamespaceDefinition,
): MachineDefinition {
  return runners?.[application?.isolated === true ? 'isolated' : 'direct'] ?? definition
}

/** The size limit of a state, and of the arguments of a call, as JSON. A head has room for both. */
const machineJsonBytesMax = 1920
export const firstRefusal = verdicts.command + 1

/** A state as JSON, and the salted digest of the sealed value. Each is empty if there is none. */
export type MachineRecord = [state: Uint8Array, sealed: Uint8Array]

const json = bytes(0, machineJsonBytesMax)
const machineRecord = tuple(json, bytes(0, 32))
/** The `args` of a head: the record before the call, the arguments as JSON, and the digest of the value after it. */
export const machineCall = tuple(machineRecord, json, bytes(0, 32))

export const digestOfRecord = (record: MachineRecord): Uint8Array => sha256(encode(machineRecord, record))

export interface CallResult {
  readonly verdict: Verdict
  /** The record after an applied call. Undefined if the call removes it. */
  readonly record?: MachineRecord
}

type Call = [definition: MachineDefinition, head: Pick<CommandHead, 'op' | 'args'>, client: Uint8Array, time: number]

/** Runs a call on the record that it carries. @throws InvariantViolation only if this host cannot run the machine. */
export function runCall(...call: Call): CallResult {
  try {
    return runCallOrThrow(...call)
  } catch (error) {
    if (error instanceof InvariantViolation) throw error
    // A client chooses the input. Any other exception that left this function would stop every replica at this entry.
    return { verdict: verdicts.command }
  }
}

/** @throws the reason for which {@link runCall} rejects the call, which may be any exception of the operation. */
export function runCallOrThrow(...[{ operations, refusals }, head, client, time]: Call): CallResult {
  if (head.args === undefined || !Object.hasOwn(operations, head.op)) throw new TypeError('the command is not a call')
  const operation = operations[head.op]!
  const [[before, sealedBefore], args, sealed] = decode(machineCall, head.args)
  if (operation.seals === true ? sealed.length !== 32 : !equalBytes(sealed, sealedBefore)) {
    throw new TypeError('the sealed value does not fit the operation')
  }
  const facts = { client: toHex(client), time }
  const { applyToJson } = operation as Partial<IsolatedOperation>
  const outcome =
    applyToJson === undefined
      ? operation.apply(fromJson(before), fromJson(args) as never, facts)
      : parseOutcome(applyToJson(utf8ToString(before), utf8ToString(args), facts), String)
  if (Object(outcome) !== outcome) throw noOutcome()
  if ('refuse' in outcome) {
    const index = refusals.indexOf(outcome.refuse)
    if (index === -1) throw new RangeError(`${outcome.refuse} is not one of the machine's refusals`)
    return { verdict: firstRefusal + index }
  }
  if ('remove' in outcome) {
    if (outcome.remove !== true) throw noOutcome()
    return { verdict: verdicts.applied }
  }
  const state = applyToJson === undefined ? toJson(outcome.state) : encodeJson(outcome.state as string)
  if (state.length === 0) throw noOutcome()
  return { verdict: verdicts.applied, record: [state, sealed] }
}

const noOutcome = (): TypeError => new TypeError('apply must return { state }, { remove: true } or { refuse }')

/** Undefined becomes no bytes. @throws RangeError above {@link machineJsonBytesMax}; TypeError as `JSON.stringify`. */
export function toJson(value: unknown): Uint8Array {
  return encodeJson(JSON.stringify(value) ?? '')
}

function encodeJson(text: string): Uint8Array {
  const encoded = utf8(text)
  if (encoded.length <= machineJsonBytesMax) return encoded
  throw new RangeError(`arguments and states have at most ${machineJsonBytesMax} bytes as JSON, not ${encoded.length}`)
}

export function fromJson(encoded: Uint8Array): unknown {
  return encoded.length === 0 ? undefined : JSON.parse(utf8ToString(encoded))
}
