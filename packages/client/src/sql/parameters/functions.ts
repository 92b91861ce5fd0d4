/**
 * What SQLite's functions do with their operands. A function that is not listed may return anything, so its result is examined
 * value by value wherever it meets a time.
 */
import type { Comparisons, Operand } from './comparisons.ts'
import { datetimeForm, dayForm, factsOf, hasOnly, unite, type Facts } from './forms.ts'
import type { Call, Span } from './syntax.ts'

type Rule = (operands: readonly Operand[], comparisons: Comparisons, call?: Span) => Facts

const number = factsOf('number')

/** @returns the parameter from which one of the times comes. */
function readTimes(times: readonly Operand[], comparisons: Comparisons): number | undefined {
  for (const each of times) comparisons.useAs('argument', each)
  return unite(times).timeParameter
}

/** @returns the parameter whose time may still be in the result. */
function readTexts(texts: readonly Operand[], comparisons: Comparisons): number | undefined {
  const all = unite(texts)
  comparisons.useAsText(all)
  return all.timeParameter
}

const calculate: Rule = (operands, comparisons) => {
  for (const each of operands) comparisons.useAs('number', each)
  return number
}

const rulesByNames: Readonly<Record<string, Rule>> = {
  'and count typeof': () => number,
  '+ abs round sum total avg floor ceil ceiling trunc mod': calculate,
  cast: (operands, comparisons) => {
    calculate(operands, comparisons)
    return hasOnly(operands[0]!, 'milliseconds') ? factsOf('milliseconds') : number
  },
  'like glob length instr': (operands, comparisons) => {
    readTexts(operands, comparisons)
    return number
  },
  'coalesce ifnull collate likely unlikely first_value last_value': (operands, comparisons) =>
    comparisons.choose(operands),
  'lag lead nth_value likelihood': (operands, comparisons) => comparisons.choose(operands.toSpliced(1, 1)),
  'iif if': (operands, comparisons) =>
    comparisons.choose(operands.filter((_, i) => i % 2 === 1 || i === operands.length - 1)),
  'min max nullif': (operands, comparisons, call) => comparisons.chooseByComparing(operands, call),
  date: (operands, comparisons) => factsOf(dayForm, readTimes(operands.slice(0, 1), comparisons)),
  datetime: (operands, comparisons) => {
    // The modifier `subsec` changes the spelling.
    const isPlain = operands.every(({ node }, i) =>
      node?.kind === 'literal' ? !/subsec/i.test(String(node.value)) : i === 0,
    )
    return factsOf(isPlain ? datetimeForm : 'unknown', readTimes(operands.slice(0, 1), comparisons))
  },
  strftime: (operands, comparisons) => factsOf('unknown', readTimes(operands.slice(1, 2), comparisons)),
  'time timediff': (operands, comparisons) => {
    readTimes(operands.slice(0, 2), comparisons)
    return factsOf('text')
  },
  'unixepoch julianday': (operands, comparisons) =>
    readTimes(operands.slice(0, 1), comparisons) === undefined ? number : factsOf('epoch'),
  'json_extract jsonb_extract': (operands, comparisons) => {
    readTexts(operands, comparisons)
    return factsOf('field', operands[0]?.timeParameter)
  },
}

const rules = new Map(
  Object.entries(rulesByNames).flatMap(([names, rule]) => names.split(' ').map((name) => [name, rule] as const)),
)

export function resultOf(call: Call & Span, operands: readonly Operand[], comparisons: Comparisons): Facts {
  return rules.get(call.name)?.(operands, comparisons, call) ?? factsOf('unknown', readTexts(operands, comparisons))
}
