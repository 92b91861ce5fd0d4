/** The model test on a tour of all operations, which must use every public method and every command. */
import { expect, test } from 'vitest'
import { allCommands, commandOf, excusedCommands } from '../model/commands.ts'
import { excused, publicMethods } from '../model/public-methods.ts'
import { report, runJob } from '../model/runner.ts'
import { accessTour, operatorsTour, statisticsTour, tour } from '../model/tours.ts'
import type { Result } from '../model/worker.ts'

const runMsMax = 900_000

test(
  'each public method of the SDK and the operator, and each command, has a step in the model or a stated reason',
  async () => {
    const runs = [
      { nodes: 3, rules: 5, smallCaches: true, steps: tour },
      { nodes: 3, steps: operatorsTour },
      {
        nodes: 1,
        smallCaches: true,
        steps: [
          { op: 'fill', by: 'veteran', namespace: 'people' },
          { op: 'keep', namespace: 'events', hours: 1, signsApart: true },
        ],
      },
      { nodes: 1, byLibrary: true, steps: accessTour },
      { nodes: 1, steps: statisticsTour },
    ]
    const results: Result[] = []
    await Promise.all(
      runs.map(async (run, lane) => {
        for await (const result of runJob({ runs: [run], lane: [lane, runs.length] })) results.push(result)
      }),
    )
    for (const result of results) expect(result.failures, report(result)).toEqual([])
    expect(Math.max(...results.map(({ excerpts }) => excerpts))).toBeGreaterThan(0)
    const [called, commands] = [results.flatMap((each) => each.called), results.flatMap((each) => each.commands)]
    expect(publicMethods.filter((method) => !called.includes(method)).toSorted()).toEqual(excused.toSorted())
    const all = allCommands()
    const run = commands.map((line) => commandOf(line, all))
    expect(all.filter((command) => !run.includes(command)).toSorted()).toEqual(excusedCommands.toSorted())
  },
  runMsMax,
)
