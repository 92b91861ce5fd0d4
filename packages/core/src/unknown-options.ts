/**
 * Finds unknown options at any depth (docs/reference/warnings.md "Unknown options").
 *
 * Invariant: each one is refused or reported. Its name decides only which of the two happens.
 */
import type { Codec } from './codec.ts'
import { describeUnknownOption, nearest } from './nearest.ts'
import { emitWarning, type Warning } from './warning.ts'

/**
 * The fields that an object, or each object of a list, may have: a table by name, or the codec that will store it. `true` and a
 * list of types stand for a value that is not searched.
 */
export type KnownOptions = true | readonly string[] | Pick<Codec<unknown>, 'name' | 'shape'> | OptionTable

interface OptionTable {
  readonly [name: string]: KnownOptions
}

/** The compiler demands an entry for every option of `T`. */
export type OptionsOf<T> = { readonly [Name in keyof NonNullable<T>]-?: KnownOptions }

/** The words that mark a call's own option as restricting. They say nothing about a caller's field, such as `orderNo`. */
const restricting =
  /\b(after|age|allow\w*|before|ca|cert\w*|chain|checks?|deny|dry|earlier|except|exclude|expect\w*|expir\w*|if|isolated|keep|least|limits?|max\w*|min|minimum|most|no|not|only|partitions?|pin\w*|policy|quorum|requir\w*|sign(ers?|ature|ed)|since|strict|tenants?|threshold|trust\w*|ttl|unique|until|valid\w*|verify|without|witness\w*|writer)\b/
/** Without one of these options, a call does something that cannot be undone, or protects or checks less. */
const safeguards = new Set(
  [
    'add takeKeys recoverable readers members shared graceMs published inGroups paused',
    'mode founders operators recovery delayMs rulesVersion',
    'passphrase newPassphrase logN token save lock',
    'memory tls admitValue atomic start bundle command namespace',
  ].flatMap((names) => names.split(' ')),
)
/** A caller that passes one of these names relies on it, in any call. */
const demands =
  /^(age ms max|ca file|delay ms max|dry run|expires at|keep|max age|max moves|not after|partition|policy chain|tenant|verify certificate|writer key)$/
/**
 * An ignored demand would make these calls accept or destroy too much, and so would one in a trust policy. No call will join
 * them, because a new one refuses every unknown option.
 */
const verifiesOrErases = /^(verify|audit|rebuildState|erase|destroy)/
const beginsAsDemand = /^(requir|expect|max|(only|min|minimum)\b)/
/** An erasure that ignored one of these would reach other tenants, or be no rehearsal. */
const narrowsErasure = /^(partition|tenant|dry)/
/** Every field of these formats is a limit, so an unknown one is too. */
const limitFormats = ['grant', 'retention']
/** These describe their object, or relax a check. */
const harmless = /^([$_].*|accept.*|trustWriter|comment|description|id|label|name|notes?|reason|title)$/

/** For a new call. @throws TypeError that names the first unknown option. Undefined ones are ignored. */
export function refuseUnknownOptions(method: string, options: unknown, known: KnownOptions): void {
  search(options, known, '', (path, name, names) => {
    throw new TypeError(describeUnknownOption(method, name, names, path))
  })
}

/**
 * For a call that was released without a check, so that its programs keep running unless they rely on what it ignores.
 * @param warn - gets each unknown option that is not refused. Default: a process warning, once for each text.
 * @throws TypeError if an unknown option is clearly meant to restrict, demand or protect something.
 */
export function screenUnknownOptions(
  method: string,
  options: unknown,
  known: KnownOptions,
  warn: (warning: Warning) => void = emitOnce,
): void {
  search(options, known, '', (path, name, names, object, format = '') => {
    const message = describeUnknownOption(method, name, names, path)
    // Two edits turn a short word into another one, such as `size` into `since`.
    const meant = nearest(name, names, Math.floor(name.length / 3)) ?? ''
    const isDemand =
      limitFormats.includes(format) ||
      restricting.test(wordsOf(meant)) ||
      names.some((option) => isSafeguardMissed(option, name, object)) ||
      demands.test(wordsOf(name)) ||
      (method.startsWith('erase') && narrowsErasure.test(wordsOf(name))) ||
      ((verifiesOrErases.test(method) || format === 'trust-policy') && beginsAsDemand.test(wordsOf(name)))
    if (isDemand && !harmless.test(name)) throw new TypeError(message)
    warn({ code: 'unknown-option', severity: 'warning', message: `An option was ignored: ${message}` })
  })
}

/** Whether `name` is a misspelt safeguard. The test is narrow, because such a name is often a common word. */
function isSafeguardMissed(option: string, name: string, object: Fields): boolean {
  if (object[option] !== undefined || !(safeguards.has(option) || restricting.test(wordsOf(option)))) return false
  const stemOf = (each: string): string =>
    wordsOf(each)
      .replace(/ ms$|s$/, '')
      .replaceAll(' ', '')
  const [given, meant] = [stemOf(name), stemOf(option)]
  if (given === meant || `${given}ed` === meant) return true
  // Another first or last letter usually makes another word, such as `publisher`. So does any new letter in a short name.
  if (given[0] !== meant[0]) return false
  if (given.at(-1) !== meant.at(-1)) return given === meant.slice(0, -2) + meant.at(-1)! + meant.at(-2)!
  return (meant.length > 4 || given.length < meant.length) && nearest(given, [meant], 1) !== undefined
}

const wordsOf = (name: string): string => name.replace(/[_-]|(?<=[a-z])(?=[A-Z])/g, ' ').toLowerCase()

const emitted = new Set<string>()
/** The names may come from a program's input. */
const emittedMax = 1000

function emitOnce(warning: Warning): void {
  if (!emitted.has(warning.message)) emitWarning(warning)
  if (emitted.size < emittedMax) emitted.add(warning.message)
}

type Fields = Readonly<Record<string, unknown>>
type OnUnknown = (
  path: string,
  name: string,
  names: readonly string[],
  object: Fields,
  format: string | undefined,
) => void

function search(value: unknown, known: KnownOptions, path: string, onUnknown: OnUnknown): void {
  if (known === true || Array.isArray(known) || typeof value !== 'object' || value === null) return
  const { shape, name: format } = 'shape' in known ? (known as Codec<unknown>) : {}
  if (Array.isArray(value)) {
    for (const item of value) search(item, shape?.kind === 'array' ? shape.item : known, path, onUnknown)
    return
  }
  if (shape?.kind === 'choice') {
    const { type, ...fields } = value as { readonly type: string }
    return search(fields, shape.cases.find(({ name }) => name === type)?.codec ?? true, path, onUnknown)
  }
  if (ArrayBuffer.isView(value) || (shape !== undefined && shape.kind !== 'record')) return
  const table = shape
    ? Object.fromEntries(shape.fields.map(({ name, codec }) => [name, codec]))
    : (known as OptionTable)
  for (const [name, inner] of Object.entries(value)) {
    if (Object.hasOwn(table, name)) search(inner, table[name]!, `${path}${name}.`, onUnknown)
    else if (inner !== undefined) onUnknown(path, name, Object.keys(table), value as Fields, format)
  }
}
