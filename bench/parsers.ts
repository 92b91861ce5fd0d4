/** The time of the project's own parsers for hard inputs of two sizes. Linear time gives a growth of about 10, and quadratic time 100. */
import { outcomeOf, parsers } from '../test/support/parsers.ts'
import type { Bench } from './bench.ts'
import { measured, ratio, type Cell } from './report.ts'

export const parsersBench: Bench = {
  name: 'parsers',
  about: 'the growth of parsing time with long and malformed input',
  rounds: 5,
  run({ quick, rounds, say }) {
    const sizes = quick ? [600, 6000] : [600_000, 6_000_000]
    const rows: Cell[][] = []
    for (const [name, parser] of Object.entries(parsers)) {
      say(name)
      for (const [kind, make] of Object.entries(parser.long)) {
        const inputs = sizes.map(make)
        const outcome = outcomeOf(parser, inputs[1]!)
        const msOf = (input: Uint8Array): number => {
          const start = performance.now()
          outcomeOf(parser, input)
          return performance.now() - start
        }
        const [small, large] = inputs.map((input) => measured(Array.from({ length: rounds }, () => msOf(input))))
        rows.push([name, kind, outcome, small!, large!, ratio(large!, small!)])
      }
    }
    const columns = ['parser', 'input', 'outcome', ...sizes.map((size) => `${size / 1000} KB, ms`), 'growth']
    return Promise.resolve([{ title: 'Parsers', columns, rows, notes: [] }])
  },
}
