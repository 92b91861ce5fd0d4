/**
 * Load on the sealed cluster, in a process of its own so that it does not share one with the measuring code. Its parent
 * (sealed-generator.ts) names a cluster, then one window after another, and gets the figures of each.
 */
import { connectAs, readProfile, readTrustPolicy } from '@cipherlog/cli/cluster'
import { inMemory, type Done } from '@cipherlog/client'
import { systemRandom, toHex } from '@cipherlog/core'
import { closedLoop, type CallFigures } from './closed-loop.ts'
import { valuesPerList } from './etcd/etcd-servers.ts'
import { Identities } from './identities.ts'
import { valueBytes } from './load.ts'
import { namespace } from './sealed.ts'
import { passphraseVariable, type SealedWindow } from './sealed-generator.ts'

const [directory, passphrase] = [process.argv[2], process.env[passphraseVariable]]
if (directory === undefined || passphrase === undefined || process.send === undefined) {
  throw new Error('sealed-generator.ts starts this process')
}
/** Bounds a window in case a machine is far faster than any known. */
const callsMax = 5_000_000

const ready = 'ready'
const profile = await readProfile(directory)
const log = await connectAs(profile, passphrase, { memory: inMemory() })
const identities = new Identities(log, await readTrustPolicy(profile.trustPolicyFile), namespace)
const values = Array.from({ length: 64 }, () => systemRandom.bytes(valueBytes))

/** Number of values that can be read. */
let stored = 0

process.on('message', (asked: SealedWindow | Pick<SealedWindow, 'identities'> | { readonly stored: number }) => {
  void answer(asked).then((done) => process.send!(done))
})
process.once('disconnect', () => process.exit())
process.send(ready)

function answer(asked: SealedWindow | Pick<SealedWindow, 'identities'> | { readonly stored: number }) {
  if ('proposers' in asked) return asked.reads === undefined ? measure(asked) : measureReads(asked)
  return ('stored' in asked ? store(asked.stored) : identities.take(asked.identities)).then(() => ready)
}

async function store(count: number): Promise<void> {
  stored = count
  const load = { callers: 64, ms: Infinity, callsMax: count }
  const put = (n: number) => log.kv(namespace).put(`stored-${n}`, values[n % values.length]!)
  const { answers } = await closedLoop(load, put)
  await answers.at(-1)!.receipt()
}

async function measureReads({ proposers, reads, warmUpMs, windowMs }: SealedWindow): Promise<CallFigures> {
  await log.view.refresh()
  const load = { callers: proposers, ms: warmUpMs + windowMs, warmUpMs, callsMax }
  const kv = log.kv(namespace)
  const read = async (n: number): Promise<void> => {
    // Spread over all names, as on the other side.
    if (reads === 'get' && (await kv.get(`stored-${(n * 7919) % stored}`)) === undefined) {
      throw new Error('a value is not stored')
    }
    // Starts at a random key, because names are blinded and ordered by their hashes.
    if (reads === 'list') await kv.page({ after: toHex(systemRandom.bytes(2)), limit: valuesPerList })
  }
  const { answers: _, ...figures } = await closedLoop(load, read)
  return figures
}

async function measure(window: SealedWindow): Promise<CallFigures> {
  const { proposers, receipts, prefix, warmUpMs, windowMs } = window
  const writers = (await identities.take(window.identities)).map((each) => each.kv(namespace))
  // Refreshes the registry now, so that it need not be proven again during the window.
  await log.view.refresh()
  let newest: Done | undefined
  const load = { callers: proposers, ms: warmUpMs + windowMs, warmUpMs, callsMax }
  const { answers: _, ...figures } = await closedLoop(load, async (n, caller) => {
    newest = await writers[caller % writers.length]!.put(`${prefix}-${n}`, values[n % values.length]!)
    if (receipts) await newest.receipt()
  })
  // The work that servers do after they have answered counts too.
  await newest?.receipt()
  return figures
}
