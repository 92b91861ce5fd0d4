/** The application's state machine of the model test. A ticket counts its points, up to a limit. */
import type { MachineDefinition } from '@cipherlog/server'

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
    close: { apply: (points) => (points === undefined ? { refuse: 'gone' } : { remove: true }) },
  },
} satisfies MachineDefinition<number>
