import { group0 } from '@cipherlog/format'
import type { AskedBody } from '@cipherlog/format/peer-frame'
import { expect, test } from 'vitest'
import { BodyQuestions } from './body-questions.ts'

const [required, erased, expired] = [1, 2, 3]

/** Asks three members about one body. */
function asking() {
  const ids = new Map<string, number>()
  const questions = new BodyQuestions({
    selfId: 'self',
    startedAt: 1,
    send: (to, { id }) => ids.set(to, id).has(to),
    answer: async () => [],
    onFatal: (error) => expect.unreachable(String(error)),
  })
  const judged = questions.ask(group0, { members: ['a', 'b', 'c'], quorum: 2 }, 0, [
    { leaf: 1, command: 0, head: {} } as AskedBody,
  ])
  return {
    questions,
    answer: (from: string, verdicts: number[], asked = from) =>
      questions.receive(from, { type: 'bodyAnswer', id: ids.get(asked)!, verdicts: Uint8Array.from(verdicts) }),
    verdict: judged.then(([first]) => first!.verdict),
  }
}

test.each([
  ['required', [erased, required, required]],
  ['erased', [required, erased, erased]],
  ['expired', [erased, expired]],
  ['unknown', [erased, required]],
  ['unknown', [erased]],
  ['unknown', []],
])('the verdict is %s if the members answer %j', async (expected, answers) => {
  const { questions, answer, verdict } = asking()
  for (const [at, each] of answers.entries()) answer('abc'[at]!, [each])
  for (let tick = 0; tick < 200; tick++) questions.tick()
  expect(await verdict).toBe(expected)
})

test('one member cannot have a body erased by answering twice, for another member, or beside an answer of the wrong length', async () => {
  const { questions, answer, verdict } = asking()
  for (const asked of ['a', 'a', 'b']) answer('a', [erased], asked)
  answer('c', [erased, erased])
  questions.stop()
  expect(await verdict).toBe('unknown')
})
