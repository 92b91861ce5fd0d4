/** The records of the benches of size. A value follows from its name, so every answer can be checked. */

export const nameOf = (i: number): string => `user${String(i).padStart(8, '0')}`
export const valueOf = (name: string, bytes = 1000): Buffer => Buffer.alloc(bytes, name)
export const below = (count: number): number => Math.floor(Math.random() * count)

export function checkValue(name: string, value: unknown, bytes?: number): void {
  if (!(value instanceof Uint8Array && valueOf(name, bytes).equals(value))) throw new Error(`wrong value of ${name}`)
}

/** An object of ten mixed fields, as applications write them. ../etcd/record/record.go has the same. */
export interface MixedRecord {
  readonly id: string
  readonly customer: string
  readonly status: string
  readonly quantity: number
  readonly balance: number
  readonly price: number
  readonly createdAt: Date
  readonly isPaid: boolean
  readonly country: string
  readonly note: string
}

/** The lengths of notes with which a record has about 150 bytes and about 1 KB. */
export const [smallNote, largeNote] = [16, 860]

const statuses = ['open', 'packed', 'shipped']
const countries = ['DE', 'FR', 'JP', 'US']
const notes = 'Paid by card, and delivered on time. '.repeat(32)

/** @param name - begins as those of {@link nameOf}. */
export function recordOf(name: string, noteLength: number): MixedRecord {
  const i = Number(name.slice(4, 12))
  return {
    id: name,
    customer: `customer-${i % 2000}`,
    status: statuses[i % 3]!,
    quantity: 1 + (i % 20),
    balance: 7 * i,
    price: (390 + (i % 2000)) / 20,
    createdAt: new Date(1_700_000_000_000 + 1001 * i),
    isPaid: i % 2 === 0,
    country: countries[i % 4]!,
    note: notes.slice(i % 32, (i % 32) + noteLength),
  }
}

/** Compares field by field, as Go compares two structs. A general comparison would cost as much as the read. */
export function checkRecord(expected: MixedRecord, found: MixedRecord | undefined): void {
  const isSame =
    found?.id === expected.id &&
    found.customer === expected.customer &&
    found.status === expected.status &&
    found.quantity === expected.quantity &&
    found.balance === expected.balance &&
    found.price === expected.price &&
    found.createdAt.getTime() === expected.createdAt.getTime() &&
    found.isPaid === expected.isPaid &&
    found.country === expected.country &&
    found.note === expected.note
  if (!isSame) throw new Error(`wrong value of ${expected.id}: ${JSON.stringify(found)}`)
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
