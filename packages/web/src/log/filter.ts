/** The filter of the Log tab, and its form in the URL's fragment: `#log/namespace=orders&verdict=rejected`. */
import { verdictName, verdicts } from '@cipherlog/format'
import { readTime } from '@cipherlog/value/fields'

const fields = ['namespace', 'client', 'verdict', 'from', 'until', 'log'] as const
const verdictNames = ['rejected', ...Object.keys(verdicts)]

/**
 * - `client`: a label, or an id in hex or its beginning.
 * - `verdict`: the name of one, or `rejected` for any rejection.
 * - `from`, `until`: `2026-12-24T14:10:00` in UTC. `until` includes its whole second, or its whole minute if it has no seconds.
 * - `log`: `<cluster>/<group>/<generation>`.
 */
export type Filter = Readonly<Partial<Record<(typeof fields)[number], string>>>

export function filterOf(fragment: string): Filter {
  return filterIn(new URLSearchParams(fragment.replace(/^#log\/?/, '')))
}

/** Takes the fields that are set from a query or a form. */
export function filterIn(values: Pick<FormData, 'get'>): Filter {
  const pairs = fields.map((field) => [field, values.get(field)] as const)
  const filter: Filter = Object.fromEntries(pairs.filter(([, value]) => typeof value === 'string' && value !== ''))
  const verdict = verdictNames.find((name) => name.toLowerCase() === filter.verdict?.toLowerCase())
  return { ...filter, ...(verdict && { verdict }) }
}

export function fragmentOf(filter: Filter): string {
  const query = new URLSearchParams(filter).toString().replaceAll('%3A', ':').replaceAll('%2F', '/')
  return query === '' ? '#log' : `#log/${query}`
}

/** The first and the last millisecond; NaN for a time that is malformed. */
export function spanOf({ from, until }: Filter): { readonly from: number; readonly until: number } {
  const parse = (time: string): number =>
    /^\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d)?$/.test(time) ? (readTime(time)?.ms ?? NaN) : NaN
  const endOf = (time: string): number => parse(time) + (/:\d\d:/.test(time) ? 999 : 59_999)
  return { from: from === undefined ? 0 : parse(from), until: until === undefined ? Infinity : endOf(until) }
}

/** Says why a filter cannot be used; undefined if it can. */
export function problemOf(filter: Filter): string | undefined {
  const { from, until } = spanOf(filter)
  if (Number.isNaN(from + until)) return 'A time in the address is malformed. Write it as 2026-12-24T14:10:00.'
  if (filter.verdict !== undefined && !verdictNames.includes(filter.verdict))
    return `There is no verdict “${filter.verdict}”. Choose one from the list.`
  return from > until ? 'The time range ends before it begins.' : undefined
}

export function hasVerdict({ verdict: wanted }: Filter, verdict: number): boolean {
  // A prepared command is applied by a later leaf if its transaction commits.
  if (wanted === 'rejected') return verdict !== verdicts.applied && verdict !== verdicts.prepared
  return wanted === undefined || wanted === verdictName(verdict)
}
