/** The application's state machine of the model test. A ticket counts its points, up to a limit. */
import type { MachineDefinition } from '@cipherlog/server'

let calls = 0
const slips = {
  clock: () => Date.now() % 2,
  random: () => Math.round(Math.random()),
  loop(): number {
    for (;;);
  },
  throw: (): number => JSON.parse('{'),
  /** It fails unless a variable outlives a call. */
  variable: (): number => (++calls > 1 ? calls : JSON.parse('{')),
}

export default {
  name: 'tickets',
  version: 1,
  refusals: ['gone', 'full'] as const,
  operations: {
    write: { seals: true, apply: (points) => ({ state: points ?? 0 }) },
    raise: {
      apply(points, more: number) {
        if (points === undefined) return { refuse: 'gone' }
        return points + more > 5 ? { refuse: 'full' } : { state: points + more }
      },
    },
    slip: { apply: (_points, kind: keyof typeof slips) => ({ state: slips[kind]() }) },
    close: { apply: (points) => (points === undefined ? { refuse: 'gone' } : { remove: true }) },
  },
} satisfies MachineDefinition<number>
