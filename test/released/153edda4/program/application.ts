/** The definitions that the writer of the data and its reader share. */
import type { Cipherlog } from 'cipherlog'

export const openView = (log: Cipherlog, file: string) =>
  log.sql(['bills'], {
    columns: { bills: { total: 'integer', paid: 'boolean', customer: { type: 'text', field: 'name' } } },
    search: { bills: ['note'] },
    file,
  })

export interface Booking {
  readonly seat: string
  readonly order: number
}

/** Starts an instance. `applied` lists the orders that it applies itself, and so lacks those in its snapshot. */
export async function openHall(log: Cipherlog, options: { readonly snapshots?: string } = { snapshots: 'snapshots' }) {
  const applied: number[] = []
  const hall = await log.log<Booking>('bookings', { partition: 'hall-1' }).replicate(
    {
      version: 1,
      hashVersion: 2,
      keyLifeMs: 86_400_000,
      initial() {
        // Hash 2 visits a shared object once.
        const price = { cents: 1500n, since: new Date(0) }
        return { seats: new Map<string, number>(), refused: new Set<number>(), prices: [price, price] }
      },
      apply({ seats, refused }, { seat, order }, facts) {
        applied.push(order)
        if (seats.has(seat)) {
          refused.add(order)
          return 'taken'
        }
        seats.set(seat, order)
        return `booked by version ${facts.version}`
      },
    },
    { ...options, every: 4 },
  )
  const book = (seat: string, order: number) => hall.propose({ seat, order }, { idempotencyKey: `order-${order}` })
  return { hall, applied, book }
}

export const standBy = (log: Cipherlog, name: string, signal: AbortSignal) =>
  log.consume<string>(name, { namespace: 'mails', offsets: 'offsets', standby: true, signal })
