import { expect, test } from 'vitest'
import { formatGroups } from './audit-watch.ts'

const [a, b] = ['https://a:7443', 'https://b:7443'] as const
const group = (id: string, size: number | undefined, problems = {}, ended = false) => ({
  group: id,
  size,
  ended,
  problems,
})

test('healthy groups are summarised in one line, and an unreachable node is named once', () => {
  const silent = { [`${b}/trail/c/g/1`]: 'cannot be read' }
  const behind = { [`${a}/trail/c/g/1`]: 'shows 3 leaves, and 5 were seen before' }
  const replicas = [
    { url: a, size: 9 },
    { url: b, problem: 'cannot be read' },
  ]
  const groups = [
    group('01', 4, silent),
    group('02', 5),
    group('03', 6, { ...silent, ...behind }),
    group('04', undefined, {}, true),
  ]
  expect(formatGroups({ replicas, groups })).toEqual([
    '2 groups  9 leaves',
    'group 03  6 leaves',
    `  ${a}/trail/c/g/1  PROBLEM: shows 3 leaves, and 5 were seen before`,
  ])
  expect(formatGroups({ replicas, groups: [group('05', undefined, silent)] })).toEqual(['group 05  no log'])
  expect(formatGroups({ replicas, groups: [] })).toEqual([])
})
