/** The records of the benches of size. A value follows from its name, so every answer can be checked. */

export const nameOf = (i: number): string => `user${String(i).padStart(8, '0')}`
export const valueOf = (name: string, bytes = 1000): Buffer => Buffer.alloc(bytes, name)
export const below = (count: number): number => Math.floor(Math.random() * count)

export function checkValue(name: string, value: unknown, bytes?: number): void {
  if (!(value instanceof Uint8Array && valueOf(name, bytes).equals(value))) throw new Error(`wrong value of ${name}`)
}

/** Calls `work` for 0 to `count` − 1, from several callers. */
export async function repeat(
  count: number,
  callers: number,
  work: (i: number, caller: number) => Promise<unknown>,
): Promise<void> {
  let next = 0
  const call = async (_: unknown, caller: number): Promise<void> => {
    while (next < count) await work(next++, caller)
  }
  await Promise.all(Array.from({ length: callers }, call))
}
