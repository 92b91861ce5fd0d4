/**
 * Draws numbers from a counter that other processes use too: `node take-numbers.ts FOLDER COUNT`. Prints the numbers
 * that it won, and how often another process was first, as JSON.
 */
import { Cipherlog, inMemory, RejectedError } from '@cipherlog/client'

const [folder, count] = process.argv.slice(2)
const log = await Cipherlog.open(folder, { memory: inMemory() })
const tickets = log.kv<{ next: number }>('tickets')
const won: number[] = []
let lost = 0
while (won.length < Number(count)) {
  const read = await tickets.get('next')
  const next = read?.value.next ?? 0
  try {
    await tickets.put('next', { next: next + 1 }, { ifPosition: read?.position })
    won.push(next)
  } catch (error) {
    if (!(error instanceof RejectedError && error.code === 'ERR_REJECTED_CHANGED')) throw error
    lost++
  }
}
await log.close()
console.log(JSON.stringify({ won, lost }))
