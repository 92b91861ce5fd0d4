/**
 * Seats of a theatre. Nobody gets a seat that somebody else has, a reservation expires, and a payment changes the seat and
 * the number of sold seats together or not at all.
 *
 *     npx node examples/seats.ts
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { openOwnLog } from './own-log.ts'
import { CipherlogError } from 'cipherlog'

interface Seat {
  readonly guest: string
  readonly paid?: boolean
}

await using own = await openOwnLog({ seats: 'kv' })
const { log } = own
// Names of one partition can be written together.
const friday = log.kv<Seat>('seats', { partition: 'friday' })
const sold = log.kv<number>('seats', { partition: 'friday' })

const reserve = async (seat: string, guest: string, expiresIn = '15m'): Promise<string> => {
  try {
    return (await friday.put(seat, { guest }, { ifAbsent: true, expiresIn })).position
  } catch (error) {
    if (!(error instanceof CipherlogError) || error.code !== 'ERR_REJECTED_CHANGED') throw error
    return 'taken'
  }
}

const annsSeat = await reserve('row 1, seat 7', 'ann')
console.log('ben asks for the same seat:', await reserve('row 1, seat 7', 'ben'))
await reserve('row 1, seat 8', 'ben', '2s')

// Ann pays, so her seat no longer expires.
const before = await sold.get('sold')
await log.atomic([
  friday.toPut('row 1, seat 7', { guest: 'ann', paid: true }, { ifPosition: annsSeat, expiresAt: null }),
  sold.toPut('sold', (before?.value ?? 0) + 1, { ifPosition: before?.position }),
])

// Ben does not, and his seat is free again.
while ((await friday.get('row 1, seat 8')) !== undefined) await sleep(100)
for await (const { name, value } of friday.list({ prefix: 'row 1' })) console.log(name, 'belongs to', value.guest)
console.log('sold:', (await sold.get('sold'))?.value)
