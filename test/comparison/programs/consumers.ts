/** A consumer gets a few mails, is stopped at the last one, and starts again. Each start answers with the mails that it gets. */
import { ok } from 'node:assert/strict'
import { eventually } from '@cipherlog/testkit/eventually'
import { byForm } from '@cipherlog/testkit/long-form'
import { ask, random, startCluster } from './kit.ts'

const stops = ['an abort in the handler', 'an abort while idle', 'a break', 'an exception', 'a close'] as const
type Stop = (typeof stops)[number]

await using cluster = await startCluster({ mails: 'log', letters: 'log', offsets: 'kv' })
const { log } = cluster

/** A stop has only a short time to store the offset. On a busy machine, finished mails would otherwise come again. */
async function untilStored(resume: string): Promise<void> {
  const leafOf = (position = '') => Number(/#(\d+)/.exec(position)?.[1])
  const offsets = log.kv<{ after?: string }>('offsets')
  await eventually(async () => ok(leafOf((await offsets.get('mailer'))?.value.after) >= leafOf(resume)), {
    intervalMs: 100,
  })
}

async function consume(last: number, stop: Stop): Promise<number[]> {
  const service = await cluster.connect(log.keyring)
  const abort = new AbortController()
  const failure = new Error('The mail could not be sent.')
  const mails: number[] = []
  let finished: string | undefined
  try {
    const options = { namespace: 'mails', offsets: 'offsets', signal: abort.signal }
    for await (const { value, resume } of service.consume('mailer', options)) {
      if (typeof value !== 'number') continue
      mails.push(value)
      if (value !== last) {
        finished = resume
        continue
      }
      if (finished !== undefined) await untilStored(finished)
      if (stop === 'a break') break
      if (stop === 'an exception') throw failure
      if (stop === 'a close') await service.close()
      if (stop === 'an abort in the handler') abort.abort()
      if (stop === 'an abort while idle') void untilStored(resume).then(() => abort.abort())
    }
  } catch (error) {
    if (error !== failure) throw error
  } finally {
    await service.close()
  }
  return mails
}

await log.log('letters').append('early')
const sequence = random.shuffle(Array.from({ length: byForm(1, 8) }, () => stops).flat())
let unfinished: number[] = []
let last = 0
for (const [at, stop] of [...sequence, 'a break' as const].entries()) {
  const added = Array.from({ length: random.between(1, 3) }, () => ++last)
  for (const mail of added) await log.log('mails').append(mail)
  await ask(
    `${at + 1}. run until ${stop} at ${last}, after ${sequence[at - 1] ?? 'no stop'}`,
    () => consume(last, stop),
    [...unfinished, ...added],
  )
  unfinished = stop === 'an abort while idle' ? [] : [last]
}

await log.log('letters').append('late')
await ask('the same name in another namespace', async () => {
  for await (const { value } of log.consume('mailer', { namespace: 'letters', offsets: 'offsets' })) {
    if (typeof value === 'string') return value
  }
})
