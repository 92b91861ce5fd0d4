/**
 * Generated queries on times. Each row has one instant in many spellings. A plain SQLite table has it as milliseconds, and the
 * same query on those numbers gives the right answer.
 */
import { DatabaseSync } from 'node:sqlite'
import { byForm } from '@cipherlog/testkit/long-form'
import type { SqlParameter } from 'cipherlog'
import { ask, local, random, startCluster } from './kit.ts'

const [hourMs, dayMs] = [3_600_000, 86_400_000]
const start = Date.UTC(2021, 1, 26)

const iso = (ms: number) => new Date(ms).toISOString()
const inZone = (ms: number, hours: number) =>
  iso(ms + hours * hourMs).replace('Z', `${hours < 0 ? '-' : '+'}0${Math.abs(hours)}:00`)
const withZone = {
  iso,
  go: (ms: number) => iso(ms).replace(/\.?0*Z/, 'Z'),
  python: (ms: number) => iso(ms).replace('Z', '000+00:00').replace('.000000', ''),
  berlin: (ms: number) => inZone(ms, 1),
  zones: (ms: number) => inZone(ms, random.pick([-5, 0, 9])),
}
const spellings = {
  ...withZone,
  sqlite: (ms: number) => iso(ms).slice(0, 19).replace('T', ' '),
  day: (ms: number) => iso(ms).slice(0, 10),
}
type Spelling = keyof typeof spellings
const precisionMsOf = (spelling: string) => ({ sqlite: 1000, day: dayMs })[spelling] ?? 1

/** A part of a query: as the view gets it, and on numbers. */
interface Term {
  readonly text: string
  readonly plain: string
  readonly parameters: readonly SqlParameter[]
}
const term = (text: string, plain: string | number = text, ...parameters: SqlParameter[]): Term => ({
  text,
  plain: String(plain),
  parameters,
})
function sql(raw: TemplateStringsArray, ...terms: Term[]): Term {
  const join = (form: 'text' | 'plain') => String.raw({ raw }, ...terms.map((part) => part[form]))
  return term(join('text'), join('plain'), ...terms.flatMap(({ parameters }) => parameters))
}
const oneOf = (...texts: string[]) => term(random.pick(texts))
const cut = (ms: number | string, spelling: string) => `(${ms} - ${ms} % ${precisionMsOf(spelling)})`
const field = (spelling: string) => term(`value->>'${spelling}'`, cut('ms', spelling))
const parameter = (ms: number, spelling: Spelling) => term('?', cut(ms, spelling), spellings[spelling](ms))

// Midnights, whole seconds and fractions of one second are where the orders of texts and of instants differ.
const instants = random.shuffle(
  [0, 1, 2, 3].flatMap((day) =>
    [0, random.between(1, 20), 23].flatMap((hour) =>
      [0, 500, 550].map((ms) => start + day * dayMs + hour * hourMs + ms),
    ),
  ),
)
const drawInstant = () => random.pick(instants) + random.pick([0, 0, 0, 1, -1000, hourMs])

await using cluster = await startCluster({ items: 'kv' })
const plain = new DatabaseSync(':memory:')
plain.exec('create table items (n integer, name text, ms integer)')
await Promise.all(
  instants.map((ms, n) => {
    plain.prepare('insert into items values (?, ?, ?)').run(n, `r${n}`, ms)
    const texts = Object.fromEntries(Object.entries(spellings).map(([name, spell]) => [name, spell(ms)]))
    return cluster.log.kv('items').put(`r${n}`, { ...texts, n, due: withZone.zones(ms), date: new Date(ms) })
  }),
)
const indexed = ['day', ...random.shuffle(Object.keys(withZone)).slice(0, 2)]
const view = await cluster.log.sql(['items'], {
  columns: { items: { n: 'integer', due: 'date' } },
  schema: indexed.map((name) => `create index by_${name} on items (value->>'${name}');`).join(''),
})
await view.query('select count(*) from items')

async function askQuery(query: Term, kind = 'query'): Promise<void> {
  const shown = query.parameters.map((value) =>
    value instanceof Date ? `new Date('${value.toISOString()}')` : `'${value}'`,
  )
  const cells = (rows: readonly object[]) => rows.flatMap((row) => Object.values(row))
  await ask(
    `${kind} ${query.text} with [${shown.join(', ')}]`,
    async () => cells(await view.query(query.text, query.parameters, local)),
    cells(plain.prepare(query.plain).all()),
  )
}
const where = (condition: Term) => sql`select n from items where ${condition} order by n`

const due = term('due', 'ms')
const [dayOfDue, secondOfDue] = [term('date(due)', cut('ms', 'day')), term('datetime(due)', cut('ms', 'sqlite'))]
const inUtc = [...['iso', 'go', 'python', 'date', 'sqlite', 'day'].map(field), dayOfDue, secondOfDue]
const stored = [...inUtc, due, field('berlin'), field('zones')]

/** A bound, written or computed time. It lacks a zone only where nothing but UTC can be meant. */
function drawTime(beside: Term): Term {
  const ms = drawInstant()
  const spelling = random.pick(Object.keys(inUtc.includes(beside) ? spellings : withZone) as Spelling[])
  const bound = parameter(ms, spelling)
  const computed = [
    term(`date(?, '-1 day')`, cut(ms - dayMs, 'day'), iso(ms)),
    term(`datetime('${iso(ms)}', '+1 hour')`, cut(ms + hourMs, 'sqlite')),
  ]
  return random.pick([
    bound,
    bound,
    term('?', ms, new Date(ms)),
    term(`'${bound.parameters[0]}'`, bound.plain),
    term(`strftime('%Y-%m-%dT%H:%M:%fZ', ?)`, ms, withZone.zones(ms)),
    ...(inUtc.includes(beside) || beside === due ? computed : []),
  ])
}

const operator = () => oneOf('<', '<=', '=', '<>', '>=', '>')
const shapes: ((at: Term) => Term)[] = [
  (at) => where(sql`${at} ${operator()} ${drawTime(at)}`),
  (at) => where(sql`${drawTime(at)} ${operator()} ${at}`),
  (at) => where(sql`${at} ${oneOf('between', 'not between')} ${drawTime(at)} and ${drawTime(at)}`),
  (at) => where(sql`${at} ${oneOf('in', 'not in')} (${drawTime(at)}, ${drawTime(at)})`),
  (at) => where(sql`coalesce(${at}, ${drawTime(at)}) ${operator()} ${drawTime(at)}`),
  (at) => where(sql`${at} = (select ${oneOf('min', 'max')}(${at}) from items where ${at} < ${drawTime(at)})`),
  (at) => sql`select n from items where ${at} >= ${drawTime(at)} order by ${at} ${oneOf('asc', 'desc')}, n limit 5`,
  (at) => sql`select n from (select n, ${at} at from items) where at ${operator()} ${drawTime(at)} order by at, n`,
  (at) => sql`with bound(t) as (select ${drawTime(at)}) select n from items, bound where ${at} > t order by n`,
  (at) => sql`select sum(case when ${at} ${operator()} ${drawTime(at)} then n else 0 end) total from items`,
  (at) => sql`select n % 7 k from items group by k having ${oneOf('min', 'max')}(${at}) > ${drawTime(at)} order by k`,
]

await askQuery(where(sql`${field('berlin')} >= ${parameter(start + dayMs, 'day')}`), 'without a zone')
await askQuery(where(term('time < unixepoch(?) + 3600', 'true', '2999-01-01')), 'without a unit')

const [firstDay, name] = [parameter(start, 'day'), term('?', `'r1'`, 'r1')]
for (const condition of [
  sql`${field('sqlite')} between ${parameter(start, 'sqlite')} and ${term('?', start + dayMs, '2021-02-26 24:00:00')} and ${field('day')} = ${firstDay}`,
  sql`name = ${name} or ${dayOfDue} = ${name}`,
  sql`${field('day')} = ${firstDay} or n = ${firstDay}`,
  sql`${field('iso')} <= ${firstDay}`,
  term(`value->>'iso' like ? || '%'`, `ms < ${start + dayMs}`, '2021-02-26'),
  term(`substr(value->>'berlin', 1, 10) = ?`, `ms < ${start + dayMs - hourMs}`, '2021-02-26'),
  term(`time >= date('now', '-7 days')`, 'true'),
  term(`time >= datetime('now', ?)`, 'true', '-7 days'),
  term('date(time) >= ?', 'true', '2021-02-26'),
]) {
  await askQuery(where(condition))
}

const fallback = 'select coalesce(expires, ?) t from items limit 1'
await ask(fallback, () => view.query(fallback, ['2021-02-26T01:00:00+01:00']))
const lookup = `explain query plan select n from items where value->>'day' = ?`
await ask(
  `${lookup} names the index`,
  async () => /SEARCH.*by_day/.test(JSON.stringify(await view.query(lookup, ['2021-02-26']))),
  true,
)

const nextDay = term(`date(d, '+1 day')`, `d + ${dayMs}`)
for (const at of [...inUtc, due]) {
  for (const on of [
    sql`${term(`date(${at.text})`, cut('ms', 'day'))} = d`,
    sql`${at} >= d and ${at} < ${nextDay}`,
    sql`${at} = d`,
  ]) {
    const days = sql`select ${firstDay} union all select ${nextDay} from days where d < ${parameter(drawInstant(), 'day')}`
    const day = term('d', `date(d / 1000, 'unixepoch')`)
    await askQuery(
      sql`with recursive days(d) as (${days}) select ${day}, count(n) from days left join items on ${on} group by d order by d`,
    )
  }
}

// Pages must give each row once. The other queries judge the order.
for (const { text: at } of [...[...Object.keys(withZone), 'date'].map(field), due]) {
  for (const [beyond, order, first] of [
    ['>', 'asc', start - dayMs],
    ['<', 'desc', start + 9 * dayMs],
  ] as const) {
    for (const limit of [2, random.between(3, 9)]) {
      const page = `select n, ${at} at from items where ${at} ${beyond} ? order by ${random.pick([at, 'at', '2'])} ${order} limit ${limit}`
      await ask(`pages of ${page}`, () => readPages(page, iso(first)), [...instants.keys()])
    }
  }
}

for (let i = 0; i < byForm(100, 8000); i++) await askQuery(random.pick(shapes)(random.pick(stored)))
await view.close()

async function readPages(page: string, first: string): Promise<number[]> {
  const seen: number[] = []
  // Wrong pages can repeat forever.
  for (let last: string | undefined = first; last !== undefined && seen.length <= instants.length;) {
    const rows: { n: number; at: string }[] = await view.query(page, [last], local)
    seen.push(...rows.map(({ n }) => n))
    last = rows.at(-1)?.at
  }
  return seen.toSorted((a, b) => a - b)
}
