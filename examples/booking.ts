/**
 * Three instances of a booking service, each in a process of its own, sell the same seats. One is killed during the sale, and
 * no seat is sold twice. The servers order the bookings, and can read neither them nor the state.
 *
 *     npx node examples/booking.ts
 */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'
import { Cipherlog } from 'cipherlog'
import { openOwnLog } from './own-log.ts'

interface Booking {
  readonly seat: number
  readonly order: number
}

/** One instance. POST books a seat and says whether the order has got it, and GET lists the sold seats. */
async function serve(): Promise<void> {
  process.on('disconnect', () => process.exit())
  const log = await Cipherlog.open()
  const hall = await log.log<Booking>('bookings', { partition: 'hall-1' }).replicate(
    {
      version: 1,
      hashVersion: 2,
      keyLifeMs: 3_600_000,
      initial: () => new Map<number, number>(),
      apply(orderBySeat, { seat, order }) {
        if (orderBySeat.has(seat)) return false
        orderBySeat.set(seat, order)
        return true
      },
    },
    { snapshots: 'snapshots', every: 50 },
  )
  const book = (booking: Booking) => hall.propose(booking, { idempotencyKey: `order-${booking.order}` })
  const server = createServer((request, response) => {
    const result: Promise<unknown> =
      request.method === 'POST' ? json(request).then((body) => book(body as Booking)) : hall.read((seats) => [...seats])
    result.then(
      (value) => response.end(JSON.stringify(value)),
      (error: unknown) => response.writeHead(503).end(String(error)),
    )
  })
  server.listen(0, '127.0.0.1', () => process.send!((server.address() as AddressInfo).port))
  throw await hall.stopped
}

async function sell(): Promise<void> {
  await using own = await openOwnLog({ bookings: 'log', snapshots: 'kv' })
  using processes = new DisposableStack()
  const env = { ...process.env, CIPHERLOG_DIR: own.folder, CIPHERLOG_PASSPHRASE: own.passphrase }
  async function startInstance() {
    const child = processes.use(fork(import.meta.filename, ['instance'], { env }))
    const ended = once(child, 'exit').then(() => Promise.reject(new Error('An instance has not started.')))
    const [port] = (await Promise.race([once(child, 'message'), ended])) as [number]
    async function ask(booking?: Booking): Promise<string> {
      const response = await fetch(
        `http://127.0.0.1:${port}`,
        booking && { method: 'POST', body: JSON.stringify(booking) },
      )
      if (!response.ok) throw new Error(await response.text())
      return response.text()
    }
    return { child, ask }
  }
  const instances = await Promise.all([startInstance(), startInstance(), startInstance()])
  const [victim, survivor, third] = instances

  // Each seat is ordered at all three instances at once.
  const sold: number[] = []
  for (let seat = 0; seat < 40; seat++) {
    const orders = instances.map(async ({ ask }, i) => {
      const booking = { seat, order: 3 * seat + i }
      // An order without an answer may have been booked. Its key makes it safe to ask another instance.
      if ((await ask(booking).catch(() => survivor.ask(booking))) === 'true') sold.push(seat)
      if (seat === 20) victim.child.kill('SIGKILL')
    })
    await Promise.all(orders)
  }
  console.log(`one instance has ended with ${victim.child.signalCode}`)
  console.log(`${sold.length} tickets for ${new Set(sold).size} different seats`)
  console.log('the others agree:', (await survivor.ask()) === (await third.ask()))
}

await (process.argv[2] === 'instance' ? serve() : sell())
