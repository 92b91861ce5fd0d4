/** Code of applications that must compile, with and without the types of browsers. It is never run. */
import type { AppendLog, CommandFacts, ReplicatedMachine, StoredFile } from 'cipherlog'

export const responses = (file: StoredFile, events: AppendLog): Response[] => [
  new Response(file.stream()),
  new Response(events.exportWithProof({ since: 0 })),
]

export function generators(file: StoredFile, other: AsyncGenerator<Uint8Array>): StoredFile {
  let chunks = file.stream()
  if (file.size === 0) chunks = other
  // @ts-expect-error It is no web stream.
  void (file.stream() satisfies ReadableStream)
  return { ...file, stream: () => chunks }
}

export const mockedExport = (lines: AsyncGenerator<string>): Pick<AppendLog, 'exportWithProof'> => ({
  exportWithProof: () => lines,
})

const versionOf = ({ version }: CommandFacts): number => version
const machine: ReplicatedMachine<string[], string, number> = {
  version: 2,
  initial: () => [],
  apply(state, item, facts) {
    // @ts-expect-error The facts keep their types.
    void facts.tiem
    return facts.version >= 2 ? state.push(item) : versionOf(facts)
  },
}

/** Unit tests that were written for 0.3.0 and for 0.4.0. */
export const results: number[] = [
  machine.apply([], 'item', { time: 1, client: 'client', position: 'position' }),
  machine.apply([], 'item', { time: 1, client: 'client', position: 'position', version: 2 }),
]

export async function inferred(events: AppendLog<string>): Promise<CommandFacts & { item: string }> {
  const started = await events.replicate({
    version: 1,
    initial: () => ({}),
    apply: (_, item, facts) => ({ ...facts, item }),
  })
  return started.propose('item')
}
