/** A machine whose states show how the engine behaves. A reader and an auditor compute each state again. */
import type { MachineDefinition } from 'cipherlog/server'

function depth(): number {
  try {
    return 1 + depth()
  } catch {
    return 0
  }
}

export default {
  name: 'meter',
  version: 1,
  refusals: ['exists'] as const,
  operations: {
    stack: { seals: true, apply: (state) => (state === undefined ? { state: depth() } : { refuse: 'exists' }) },
    steps: {
      seals: true,
      apply(_state, count: number) {
        for (let i = 0; i < count; i++);
        return { state: count }
      },
    },
    memory: { seals: true, apply: (_state, bytes: number) => ({ state: new ArrayBuffer(bytes).byteLength }) },
    formula: { seals: true, apply: (_state, formula: string) => ({ state: new Function(`return ${formula}`)() }) },
    base64: { seals: true, apply: (_state, hex: string) => ({ state: Buffer.from(hex, 'hex').toString('base64') }) },
  },
} satisfies MachineDefinition<number | string>
