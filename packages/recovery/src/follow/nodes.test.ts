import { expect, onTestFinished, test, vi } from 'vitest'
import { Nodes, type FollowedNode } from './nodes.ts'

test('a node that sends just above the minimum rate may finish, and is then asked last for as long', async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
  onTestFinished(() => void vi.useRealTimers())
  const [pieces, pieceBytes, pieceMs] = [600, 16_000, 400]
  async function* body(): AsyncGenerator<Uint8Array> {
    for (let i = 0; i < pieces; i++) {
      yield new Uint8Array(pieceBytes)
      vi.advanceTimersByTime(pieceMs)
    }
  }
  const close = vi.fn<() => void>()
  const [slow, other] = [1, 2].map((key) => ({
    tlsKey: Uint8Array.of(key),
    close,
    backup: async () => ({ status: 200, body: body() }),
  })) as unknown as [FollowedNode, FollowedNode]
  const nodes = new Nodes(async () => [slow, other], expect.unreachable)
  await nodes.connect()
  const firstOfTwoTurns = () => [0, 1].map(() => nodes.inTurn(nodes.all)[0])

  expect((await nodes.request(slow, '/follow/leaves/0'))?.bytes.length).toBe(pieces * pieceBytes)
  expect(close).not.toHaveBeenCalled()
  vi.advanceTimersByTime(pieces * pieceMs - 1000)
  expect(firstOfTwoTurns()).not.toContain(slow)
  vi.advanceTimersByTime(2000)
  expect(firstOfTwoTurns()).toContain(slow)
})
