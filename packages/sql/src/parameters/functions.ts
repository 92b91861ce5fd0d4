/**
 * What SQLite's functions do with their operands. A function that is not listed may return anything, so its result is examined
 * value by value wherever it meets a time.
 */
import { quotedText } from '../query.ts'
import type { SqlValue } from '../types.ts'
import { choose, factsOfAll, hasText, sortKeyOf } from './comparisons.ts'
import { convertedSql } from './conversions.ts'
import { dateRules, examples, type Rule } from './date-functions.ts'
import type { Draft, Operand } from './draft.ts'
import {
  dayForm,
  examine,
  factsOf,
  formOf,
  hasOnly,
  hasTimes,
  mayHaveTimes,
  sourcesOf,
  unite,
  withLookup,
  type Facts,
  type Source,
} from './forms.ts'
import { checkParameters, useAsNumbers, useAsText } from './refusals.ts'
import type { Layer } from './rewrite.ts'
import type { Call, Span } from './syntax.ts'

const namesIn = (text: string): ReadonlySet<string> => new Set(text.split(' '))

const strictNames = namesIn(
  '+ cast collate json json_extract substr substring replace trim ltrim rtrim lower upper nfc abs round length date datetime time strftime unixepoch julianday',
)
const otherPureNames = namesIn('= < and like coalesce ifnull iif if nullif concat concat_ws printf format typeof instr')

/** Whether the result is null if the operands are. */
export const isStrict = ({ name, word }: Call): boolean => strictNames.has(name) || word === '||'

/** Whether the operands alone decide the result, and no other row does. */
export const isPure = (call: Call): boolean => isStrict(call) || otherPureNames.has(call.name) || isScalarExtreme(call)

const isScalarExtreme = ({ name, operands }: Call): boolean => (name === 'min' || name === 'max') && operands.length > 1

/** The operands of which a call returns one, whatever their spelling. */
export function choicesOf(call: Call, operands: readonly Operand[]): readonly Operand[] | undefined {
  if (['iif', 'if'].includes(call.name)) return operands.filter((_, i) => i % 2 === 1 || i === operands.length - 1)
  return ['coalesce', 'ifnull'].includes(call.name) || isScalarExtreme(call) ? operands : undefined
}

const number = factsOf('number')

const unitKeepers = namesIn('cast round avg floor ceil ceiling trunc')

const calculate: Rule = (draft, operands, { name, word }) => {
  useAsNumbers(draft, operands, word === '-')
  if (operands.some(({ facts }) => hasTimes(facts) && !facts.forms.has('milliseconds'))) return factsOf('epoch')
  // A time that is moved by a number keeps its unit, but the difference of two times is no time.
  const [time, other] = operands.filter(({ facts }) => facts.forms.has('epoch') || facts.forms.has('milliseconds'))
  const keepsUnit = unitKeepers.has(name) || word === '+' || (word === '-' && time === operands[0])
  const unit = (['epoch', 'milliseconds'] as const).find((each) => time && hasOnly(time.facts, each))
  return keepsUnit && unit && other === undefined ? factsOf(unit) : number
}

/** The result may have the times of its operands, in any spelling. */
const buildText: Rule = (draft, operands, { start, end }) => {
  const all = factsOfAll(operands)
  useAsText(draft, all)
  return withLookup(factsOf(['unknown', 'built'], all.timeParameter), `${start} ${end}`, () => {
    const found = examine(all)
    return hasTimes(found) || found.forms.has('unseen') ? ['unseen'] : []
  })
}

const rulesByNames: Readonly<Record<string, Rule>> = {
  'and count row_number rank dense_rank percent_rank cume_dist ntile random bm25 json_array_length': () => number,
  'typeof json_type': () => factsOf(),
  '+ cast abs round sum total avg floor ceil ceiling trunc mod': calculate,
  'like glob length instr': (draft, operands) => {
    useAsText(draft, factsOfAll(operands))
    return number
  },
  concat: (draft, operands, call) => {
    const [day, clock, ...others] = operands
    const facts = buildText(draft, operands, call)
    if (clock === undefined || others.length > 0 || !hasOnly(day!.facts, dayForm)) return facts
    const form = draft.askConstant(clock, (text) => formOf(examples.get('F')! + String(text)))
    return form === undefined ? facts : factsOf(form, facts.timeParameter)
  },
  'coalesce ifnull iif if': (draft, operands, call) => choose(draft, choicesOf(call, operands)!),
  'lag lead nth_value first_value last_value likely unlikely likelihood': (draft, operands) =>
    choose(draft, operands.toSpliced(1, 1)),
  collate: (_, [operand], { word }) => ({ ...operand!.facts, collation: word }),
  'min max': (draft, operands, call) => {
    if (operands.length > 1) checkParameters(draft, operands, true)
    const chosen = choose(draft, operands)
    if (hasText(chosen)) useAsText(draft, chosen)
    const key = sortKeyOf(draft, chosen, operands.length === 1 || !hasText(chosen))
    if (key === undefined) return chosen
    for (const each of operands) draft.convert(each, key === 'milliseconds' ? 'packedMilliseconds' : 'packed')
    draft.rewrite.edit(call, 'call', (text) => convertedSql(text, 'unpacked'))
    return chosen
  },
  nullif: (draft, operands, call) => {
    const chosen = choose(draft, operands)
    if (hasText(chosen)) useAsText(draft, chosen)
    const areTimes = operands
      .toReversed()
      .every(({ facts }) => facts.forms.has('milliseconds') || mayHaveTimes(examine(facts)))
    const key = areTimes ? sortKeyOf(draft, chosen, false) : undefined
    const texts = () => operands.map(({ node }) => draft.rewrite.render(node))
    if (key !== undefined) draft.rewrite.edit(call, 'call', () => ` _nullif(${texts().join()}, '${key}') `)
    return operands[0]!.node.kind === 'parameter' ? chosen : factsOfAll(operands.slice(0, 1))
  },
  ...dateRules,
  'json_extract jsonb_extract': (draft, operands) => {
    useAsText(draft, factsOfAll(operands))
    return factsOf(['field', 'unseen'], operands[0]?.facts.timeParameter)
  },
}

const rules = new Map(
  Object.entries(rulesByNames).flatMap(([names, rule]) => names.split(' ').map((name) => [name, rule] as const)),
)

const textNames = namesIn(
  'substr substring replace trim ltrim rtrim lower upper nfc concat concat_ws printf format strftime json json_quote quote group_concat string_agg',
)

export function resultOf(draft: Draft, call: Call & Span, operands: readonly Operand[]): Facts {
  const facts = factsOfCall(draft, call, operands)
  return textNames.has(call.name) ? { ...facts, isComputedText: true } : facts
}

function factsOfCall(draft: Draft, call: Call & Span, operands: readonly Operand[]): Facts {
  const rule = rules.get(call.name)
  const isField = call.name === 'json_extract'
  const isUntyped = rule === undefined || isField || call.name === 'concat'
  const [first, ...others] = operands
  if (first?.facts.sources && isStrict(call) && isUntyped) {
    const all = first.facts.sources.map((source) =>
      resultOf(draft, call, [{ ...first, facts: { ...first.facts, source, sources: undefined } }, ...others]),
    )
    return { ...unite(all), sources: sourcesOf(all) }
  }
  const facts = (rule ?? buildText)(draft, operands, call)
  if (call.name === 'collate' || !isPure(call) || call.conditions?.length) return facts
  const parts = storedParts(draft, operands, isField || call.name === 'json')
  // Besides the conversion of an operand, no edit is part of a source.
  const isEdited = (span: Span, layer: Layer): boolean => draft.rewrite.apply(span, layer, '') !== ''
  if (parts === undefined || isEdited(call, 'call') || operands.some(({ node }) => isEdited(node, 'check')))
    return facts
  const between = (i: number): string =>
    draft.rewrite.written({ start: operands[i - 1]?.node.end ?? call.start, end: operands[i]?.node.start ?? call.end })
  const source = {
    ...parts.source,
    sql: parts.texts.map((text, i) => `${between(i)}(${text})`).join('') + between(operands.length),
    isStrict: parts.source.isStrict && isStrict(call),
  }
  if (source.sql.length > sourceLengthMax) return facts
  if (source.sql.includes(' _converted(')) draft.indexes.addTwins(source)
  if (source.isStrict && isUntyped) return draft.stored(isField ? 'field' : 'unknown', source)
  return { ...facts, source }
}

/** Each subquery can double the text of an expression. */
const sourceLengthMax = 10_000

/** The facts of the column `value` of `json_each` or `json_tree`, or of another column that holds parts of the JSON. */
export function elementsOf(
  draft: Draft,
  name: string,
  operands: readonly Operand[],
  column: Pick<Source, 'sql' | 'use'>,
): Facts {
  const parts = storedParts(draft, operands, true)
  if (parts?.source.isStrict === true) {
    const through = [...parts.source.through, { name, operands: parts.texts }]
    return draft.stored('field', { ...parts.source, through, ...column })
  }
  const [json] = operands
  const hasDays = json && draft.askConstant(json, (value) => /\d{4}-\d\d-\d\d/.test(String(value)))
  return factsOf(hasDays === false ? 'field' : ['field', 'unseen'], json?.facts.timeParameter)
}

/**
 * The text of each operand in terms of one stored row, if that row decides them all.
 * @param takesPaths - a parameter counts as a constant. Other parameters have too many values to read the table for each.
 */
function storedParts(
  draft: Draft,
  operands: readonly Operand[],
  takesPaths: boolean,
): { source: Source; texts: string[] } | undefined {
  const sources = operands.flatMap(({ facts }) => facts.source ?? [])
  const [source] = sources
  if (source === undefined || sources.some(({ use }) => use !== source.use)) return undefined
  const pathOf = (value: SqlValue) =>
    typeof value === 'string' && !value.includes('\0') ? quotedText(value) : undefined
  const texts = operands.map((each, i) => {
    const sql = each.node.kind === 'literal' ? draft.rewrite.written(each.node) : each.facts.source?.sql
    if (sql !== undefined) return draft.rewrite.apply(each.node, 'conversion', sql)
    return takesPaths && i > 0 ? draft.askConstant(each, pathOf) : undefined
  })
  if (!texts.every((each) => each !== undefined)) return undefined
  return { source: { ...source, isResult: false, isStrict: sources.every((each) => each.isStrict) }, texts }
}
