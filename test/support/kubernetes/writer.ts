/** An application in a pod. It appends 0, 1, 2, … to each namespace of its arguments, and prints the counts at SIGTERM. */
import { setTimeout as sleep } from 'node:timers/promises'
import { Cipherlog } from '@cipherlog/client'

let isWriting = true
process.on('SIGTERM', () => (isWriting = false))
const log = await Cipherlog.fromSecret()
const counts = await Promise.all(
  process.argv.slice(2).map(async (namespace) => {
    let count = 0
    for (; isWriting; count++) {
      await log.log(namespace).append(count)
      if (count === 0) console.log('writing')
      await sleep(100)
    }
    return count
  }),
)
await log.close()
console.log(JSON.stringify(counts))
