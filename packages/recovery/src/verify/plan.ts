/**
 * Chooses the checks of `cipherlog verify`. Each is a call of one of the four commands that demand one kind of file.
 *
 * Invariant: every input is checked or is used by a check, and every option reaches a check. Otherwise nothing runs.
 */
import { UsageError } from '@cipherlog/common/exit-codes'
import { CipherlogError, equalBytes, VerificationError } from '@cipherlog/core'
import { pairBundles, strayBundle } from '@cipherlog/verify/evidence'
import { recognise, type Input } from './inputs.ts'
import { distrust, trustFrom, type Trust, type TrustSources } from './trust.ts'

export type CheckingCommand = 'audit verify' | 'audit export' | 'receipt verify' | 'audit evidence'

/** Parsed options, by their names in camel case. */
type Options = Readonly<Record<string, unknown>>

export interface Check {
  readonly input: string
  readonly kind: Input['is']
  /** The other inputs that the check uses. */
  readonly uses: readonly string[]
  /** Undefined if the kind of the input has decided the outcome. */
  readonly call?: { readonly command: CheckingCommand; readonly args: readonly unknown[]; readonly options: Options }
  /** The outcome, unless the call fails first. */
  readonly failure?: CipherlogError | undefined
}

export interface VerifyRequest extends Pick<TrustSources, 'directoryPolicy' | 'directoryNamedBy'> {
  readonly inputs: readonly string[]
  /** Only those on the command line. */
  readonly options: Options
  readonly optionsOf: (command: CheckingCommand) => readonly string[]
}

/** `receipt verify` has these options for receipts, and all its others for disclosures. */
const ofReceipts = ['allowRejected', 'command']

/** @throws UsageError; as `recognise` and `trustFrom`. */
export async function planChecks(request: VerifyRequest): Promise<{ trust: Trust; checks: Check[] }> {
  const inputs: Input[] = []
  for (const name of new Set(request.inputs)) inputs.push(await recognise(name))
  const { directoryPolicy, directoryNamedBy } = request
  const { policy, known, command } = request.options as Partial<TrustSources>
  const trust = await trustFrom({ policy, known, command, directoryPolicy, directoryNamedBy }, inputs)
  const planner = new Planner(request, inputs, trust)
  const checks = inputs.flatMap((input) => planner.checksOf(input))
  if (checks.every(({ call, failure }) => (call ?? failure) === undefined))
    throw new UsageError('Name a receipt, a disclosure, an export, a trail, a backup or evidence to verify.')
  // A damaged file takes no option, and its damage is the better message.
  if (checks.every(({ call, failure }) => call !== undefined || failure === undefined)) planner.requireAllTaken()
  return { trust, checks }
}

class Planner {
  readonly #request: VerifyRequest
  readonly #inputs: readonly Input[]
  readonly #trust: Trust
  readonly #untaken: Set<string>
  readonly #bundles: ReadonlyMap<Input, Input | undefined>
  readonly #unpaired: ReadonlySet<Input>

  constructor(request: VerifyRequest, inputs: readonly Input[], trust: Trust) {
    this.#request = request
    this.#inputs = inputs
    this.#trust = trust
    const taken = ['policy', 'known', ...(trust.known?.isReceipt ? ['command'] : [])]
    this.#untaken = new Set(Object.keys(request.options)).difference(new Set(taken))
    const files = inputs.filter((each) => 'bytes' in each)
    const { pairs, unpaired } = pairBundles(
      files.filter(({ is }) => is === 'receipt'),
      files.filter(({ is }) => is === 'bundle' || is === 'other'),
    )
    this.#bundles = new Map(pairs.map(({ receipt, bundle }) => [receipt, bundle]))
    const ofKnown = trust.known?.bundle
    this.#unpaired = new Set(unpaired.filter(({ bytes }) => ofKnown === undefined || !equalBytes(bytes, ofKnown)))
  }

  checksOf(input: Input): Check[] {
    const { name, is: kind } = input
    const check = { input: name, kind, uses: [] }
    const damage = damageOf(input)
    if (damage !== undefined) return [{ ...check, failure: new CipherlogError(damage.code, damage.message) }]
    switch (input.is) {
      case 'trail':
      case 'backup':
        // The check of an export audits its trail, and needs no bodies for that.
        return this.#inputs.some(({ is }) => is === 'export')
          ? []
          : [{ ...check, ...this.#withTrail('audit verify', [], input) }]
      case 'export':
        return this.#ofExport(name, input.isOfSubject).map((each) => ({ ...check, ...each }))
      case 'receipt':
        return [{ ...check, ...this.#ofReceipt(input) }]
      case 'disclosure':
        return [{ ...check, call: this.#ofDisclosure(name) }]
      case 'evidence': {
        const message = 'The signers that the result names have signed two histories of one log. Keep this file.'
        const failure = new VerificationError('ERR_VERIFY_SPLIT_VIEW', message)
        return [
          {
            ...check,
            call: { command: 'audit evidence', args: [name], options: { policy: this.#trust.source } },
            failure,
          },
        ]
      }
      case 'policy':
        return [{ ...check, failure: distrust(input.bytes, this.#trust) }]
      case 'checkpoint':
        if (this.#trails.length > 0) return []
        throw new UsageError(`${name} holds an earlier checkpoint. Also name the trail that must extend it.`)
      case 'bundle':
        return this.#unpaired.has(input) ? [{ ...check, failure: strayBundle(name) }] : []
      case 'other':
        if (!this.#unpaired.has(input)) return []
        throw new UsageError(
          `${name} is no receipt, bundle, disclosure, export with proofs, checkpoint or evidence. Leave it out, or get the file again.`,
        )
    }
  }

  requireAllTaken(): void {
    const [option] = this.#untaken
    if (option === undefined) return
    throw new UsageError(
      `${flagOf(option)} applies to none of these inputs. Add the input that it is for, or leave it out.`,
    )
  }

  #all(...kinds: Input['is'][]): Input[] {
    return this.#inputs.filter((input) => kinds.includes(input.is) && damageOf(input) === undefined)
  }

  get #trails(): Extract<Input, { trail: string }>[] {
    return this.#inputs.filter((input) => 'trail' in input)
  }

  #take(command: CheckingCommand, applies: (option: string) => boolean = () => true): Options {
    const { options, optionsOf } = this.#request
    const taken = optionsOf(command).filter((option) => option in options && option !== 'policy' && applies(option))
    for (const option of taken) this.#untaken.delete(option)
    return Object.fromEntries(taken.map((option) => [option, options[option]]))
  }

  #withTrail(command: CheckingCommand, args: readonly string[], input: Extract<Input, { trail: string }>, more = {}) {
    const given = this.#take(command)
    const proofs = this.#all('receipt', 'disclosure', 'checkpoint').map(({ name }) => name)
    const { known } = this.#trust
    const earlier = [...((given['earlier'] as string[] | undefined) ?? []), ...proofs, ...(known ? [known.name] : [])]
    const { trail, older, group } = input
    const lists = Object.entries({ older, group }).filter(([, list]) => list.length > 0)
    // Whoever has made another history can send receipts of it too, so these do not bind the history of an export.
    const received = args.length > 0 ? this.#all('receipt', 'disclosure').map(({ name }) => name) : []
    const evidence = { ...(earlier.length > 0 && { earlier }), ...(received.length > 0 && { received }) }
    const options = { ...Object.fromEntries(lists), ...given, ...more, ...evidence }
    return {
      uses: [...(args.length > 0 ? [input.name] : []), ...proofs],
      call: { command, args: [...args, trail], options },
    }
  }

  #ofExport(name: string, isOfSubject: boolean): Pick<Check, 'call'>[] {
    const scope = this.#knownScope(isOfSubject)
    const trails = this.#trails
    if (trails.length > 0) return trails.map((trail) => this.#withTrail('audit export', [name], trail, scope))
    const options = { ...this.#take('audit export'), ...scope }
    return [{ call: { command: 'audit export', args: [name, undefined], options } }]
  }

  /** The known file says whose export is expected. A person's export spans namespaces, but must not pass for that of a tenant. */
  #knownScope(isOfSubject: boolean): Options {
    const { known } = this.#trust
    if (known === undefined || (isOfSubject && known.partitionId === undefined)) return {}
    const scope = { namespace: known.namespace, partitionId: known.partitionId }
    const facts = Object.entries(scope).filter(([, value]) => value !== undefined)
    for (const [option, value] of facts) {
      const given = this.#request.options[option] as string | undefined
      if (given !== undefined && (option === 'partitionId' ? given.toLowerCase() : given) !== value)
        throw new UsageError(`${flagOf(option)} contradicts ${known.name}, which has ${value}. Give one of the two.`)
    }
    return { ...Object.fromEntries(facts), ...(known.event && { knownEvent: known.event }) }
  }

  #ofReceipt(input: Input): Pick<Check, 'call' | 'uses'> {
    const bundle = this.#bundles.get(input)?.name
    const isCommandFree = bundle !== undefined && this.#trust.known?.isReceipt !== true
    const applies = (option: string) => ofReceipts.includes(option) && (option !== 'command' || isCommandFree)
    const options = { ...this.#take('receipt verify', applies), ...(bundle !== undefined && { bundle }) }
    return {
      uses: bundle === undefined ? [] : [bundle],
      call: { command: 'receipt verify', args: [input.name], options },
    }
  }

  #ofDisclosure(name: string): NonNullable<Check['call']> {
    const { writerKey, ...others } = this.#take('receipt verify', (option) => !ofReceipts.includes(option))
    const [key, second] = (writerKey ?? []) as readonly Uint8Array[]
    if (second !== undefined) throw new UsageError('A disclosure has one writer. Give --writer-key once.')
    return { command: 'receipt verify', args: [name], options: { ...others, ...(key && { writerKey: key }) } }
  }
}

const damageOf = (input: Input) => ('trail' in input ? undefined : input.damage)

const flagOf = (option: string): string => `--${option.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`
