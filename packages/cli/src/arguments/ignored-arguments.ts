/** Finds the parts of a command line that its command would ignore, before the command runs. */
import { isDeepStrictEqual } from 'node:util'
import { UsageError } from '@cipherlog/common/exit-codes'
import type { Command, Option } from 'commander'
import { argumentRules, draftingCommands, harmlessCommands, type ArgumentRule } from './argument-rules.ts'

/** An option on the command line, with the text of each occurrence. */
export interface GivenOption {
  readonly option: Option
  readonly texts: readonly string[]
}

/** A script or an alias may set these for all commands, and its caller may override them. */
const overridable = ['--dir', '--passphrase-file']

/** @returns warnings. @throws UsageError if ignoring an argument would change the result. */
export function checkIgnored(command: Command, options: readonly GivenOption[]): string[] {
  const flags = options.map(({ option }) => option.long!)
  return [
    ...options.flatMap((each) => checkRepeated(command, each)),
    ...(flags.includes('--request') ? checkRequest(wordsOf(command).join(' ')) : []),
    ...checkRules(command, flags, command.args.length),
  ]
}

/** As {@link checkIgnored}, for the rules of the command alone. */
export function checkRules(command: Command, flags: readonly string[], argumentCount: number): string[] {
  const names = command.registeredArguments.slice(0, argumentCount).map((each) => each.name().toUpperCase())
  const given = new Set([...flags, ...names])
  return (argumentRules[wordsOf(command).join(' ')] ?? []).flatMap((rule) => checkRule(rule, given))
}

/**
 * Commander takes any word for the value of an option. So after an empty shell variable, `--subject $ID --dry-run` would lose its
 * second option.
 * @throws UsageError
 */
export function checkMissingValues(command: Command, line: readonly string[]): void {
  const options = optionsOf(command)
  const flags = new Set(['--help', ...options.map(({ long }) => long)])
  for (const [i, word] of line.entries()) {
    const next = line[i + 1]
    if (word === '--' || next === undefined) return
    if (flags.has(next.split('=')[0]) && options.some(({ long, required }) => required && long === word))
      throw new UsageError(
        `${word} lacks its value, because ${next} is an option. If that is the value, write ${word}=${next}.`,
      )
  }
}

const optionsOf = (command: Command | null): Option[] =>
  command === null ? [] : [...command.options, ...optionsOf(command.parent)]

const wordsOf = (command: Command): string[] =>
  command.parent === null ? [] : [...wordsOf(command.parent), command.name()]

/** Commander keeps only the last value of an option, unless its parser collects the values in a list or an object. */
function checkRepeated(command: Command, { option, texts }: GivenOption): string[] {
  if (option.variadic || new Set(texts).size < 2) return []
  const value: unknown = command.optsWithGlobals()[option.attributeName()]
  const lastAlone: unknown = option.parseArg?.(texts.at(-1)!, option.defaultValue)
  if (typeof value === 'object' && !isDeepStrictEqual(value, lastAlone)) return []
  const problem = `${option.long} is given ${texts.length} times, and takes one value.`
  if (overridable.includes(option.long!)) return [`${problem} The last one is used.`]
  throw new UsageError(`${problem} Give it once.`)
}

function checkRequest(path: string): string[] {
  if (draftingCommands.includes(path)) return []
  if (harmlessCommands.includes(path)) return ['--request has no effect, because this command needs no signatures.']
  throw new UsageError(
    `\`cipherlog ${path}\` does not work with --request, because it cannot wait for signatures. Nothing was done. To run it now, leave the option out, and use a keyring with all the keys that it needs.`,
  )
}

function checkRule(rule: ArgumentRule, given: ReadonlySet<string>): string[] {
  const isGiven = (name: string): boolean => given.has(name)
  const beside = rule.with?.find(isGiven)
  if ((rule.with !== undefined && beside === undefined) || rule.without?.some(isGiven) === true) return []
  const without = rule.without === undefined ? '' : ` without ${rule.without.join(' or ')}`
  const condition = beside === undefined ? without : ` with ${beside}`
  const describe = (name: string, advice = ''): string => `${name} has no effect${condition}. ${advice}`.trimEnd()
  if ('warn' in rule) return rule.warn.filter(isGiven).map((name) => describe(name, rule.advice))
  const refused = rule.refuse.find(isGiven)
  if (refused !== undefined) throw new UsageError(describe(refused, rule.advice ?? 'Give both, or neither.'))
  return []
}
