/** The definitions that the writer of the data and its reader share. */
import type { Cipherlog } from 'cipherlog'

/** Two parts, the second of them short. The period is prime, so the parts differ. */
export const scan = Uint8Array.from({ length: 2 ** 19 + 1000 }, (_, i) => i % 251)

export const schema = `
  create virtual table notes using fts5(note);
  create trigger added after insert on bills
    begin insert into notes (rowid, note) values (new.id, new.value->>'note'); end;
  create trigger removed after delete on bills
    begin delete from notes where rowid = old.id; end;`

export interface Booking {
  readonly seat: string
  readonly order: number
}

/** Starts an instance. `applied` lists the orders that it applies itself, and so lacks those in its snapshot. */
export async function openHall(log: Cipherlog) {
  const applied: number[] = []
  const hall = await log.log<Booking>('bookings', { partition: 'hall-1' }).replicate(
    {
      version: 1,
      initial: () => ({ seats: new Map<string, number>(), refused: new Set<bigint>(), opened: new Date(0) }),
      apply({ seats, refused }, { seat, order }) {
        applied.push(order)
        if (seats.has(seat)) {
          refused.add(BigInt(order))
          return 'taken'
        }
        seats.set(seat, order)
        return 'booked'
      },
    },
    { snapshots: 'snapshots', every: 4 },
  )
  return { hall, applied }
}
