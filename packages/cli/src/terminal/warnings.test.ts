import { expect, test } from 'vitest'
import { warningLines } from './warnings.ts'

test('a warning that several replicas give about one replica is printed once', () => {
  const wrong = "is 60 minutes ahead of the others'"
  const lines = warningLines([
    { peerId: 'a1', api: 'https://a.test', warnings: [`the clock of replica c3 (https://c.test) ${wrong}`] },
    { peerId: 'b2', api: 'https://b.test', warnings: [] },
    { peerId: 'c3', api: 'https://c.test', warnings: [`the clock of this replica ${wrong}`] },
  ])
  expect(lines).toEqual([`Warning: the clock of replica c3 (https://c.test) ${wrong}.`])
  expect(warningLines([])).toEqual([])
})
