/**
 * Load on the sealed cluster, in a process of its own so that it does not share one with the measuring code. Its parent
 * (sealed-generator.ts) names a cluster, then one window after another, and gets the figures of each. Every answer
 * is checked.
 */
import { connectAs, readProfile, readTrustPolicy } from '@cipherlog/cluster'
import { inMemory, type Done, type Read } from '@cipherlog/client'
import { systemRandom } from '@cipherlog/core'
import { closedLoop, type CallFigures } from './closed-loop.ts'
import { valuesPerList } from './etcd/etcd-servers.ts'
import { Identities } from './identities.ts'
import { valueBytes } from './load.ts'
import { createKv, namespace } from './sealed.ts'
import { passphraseVariable, type SealedWindow } from './sealed-generator.ts'

const [directory, passphrase] = [process.argv[2], process.env[passphraseVariable]]
if (directory === undefined || passphrase === undefined || process.send === undefined) {
  throw new Error('sealed-generator.ts starts this process')
}
/** Bounds a window in case a machine is far faster than any known. */
const callsMax = 50_000_000

const ready = 'ready'
const profile = await readProfile(directory)
const log = await connectAs(profile, passphrase, { memory: inMemory() })
const identities = new Identities(log, await readTrustPolicy(profile.trustPolicyFile), namespace)
const values = Array.from({ length: 64 }, () => systemRandom.bytes(valueBytes))

/** The values that are read have their own namespace, so that no page holds the puts of another row. */
const storedNamespace = 'bench/stored'
/** The values that can be read, in the order of a list. */
const stored: { readonly name: string; readonly value: Uint8Array; readonly cursor: string }[] = []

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
  await createKv(log, storedNamespace)
  const kv = log.kv(storedNamespace)
  const written = new Map(Array.from({ length: count }, (_, n) => [`stored-${n}`, values[n % values.length]!]))
  const load = { callers: 64, ms: Infinity, callsMax: count }
  const { answers } = await closedLoop(load, (n) => kv.put(`stored-${n}`, written.get(`stored-${n}`)!))
  await answers.at(-1)!.receipt()
  // Names are blinded and ordered by their hashes, so only a list tells where a full page starts.
  for await (const { name, cursor } of kv.list()) stored.push({ name, value: written.get(name)!, cursor })
  if (stored.length !== count) throw new Error(`the list has ${stored.length} of ${count} values`)
}

async function measureReads({ proposers, reads, warmUpMs, windowMs }: SealedWindow): Promise<CallFigures> {
  await log.view.refresh()
  const load = { callers: proposers, ms: warmUpMs + windowMs, warmUpMs, callsMax }
  const kv = log.kv<Uint8Array>(storedNamespace)
  // The prime spreads the reads over all names, as on the other side.
  const get = async (n: number): Promise<void> => {
    const at = (n * 7919) % stored.length
    checkRead(await kv.get(stored[at]!.name), at)
  }
  const list = async (n: number): Promise<void> => {
    const before = (n * 7919) % (stored.length - valuesPerList)
    const { entries } = await kv.page({ after: stored[before]!.cursor, limit: valuesPerList })
    if (entries.length !== valuesPerList) throw new Error(`a page has ${entries.length} of ${valuesPerList} values`)
    entries.forEach((entry, i) => checkRead(entry, before + 1 + i))
  }
  const { answers: _, ...figures } = await closedLoop(load, reads === 'get' ? get : list)
  return figures
}

function checkRead(read: Read<Uint8Array> | undefined, at: number): void {
  const { name, value } = stored[at]!
  if (read === undefined || Buffer.compare(read.value, value) !== 0) {
    throw new Error(`a read did not return the stored value of ${name}`)
  }
}

async function measure(window: SealedWindow): Promise<CallFigures> {
  const { proposers, receipts, prefix, names = Infinity, warmUpMs, windowMs } = window
  const writers = (await identities.take(window.identities)).map((each) => each.kv(namespace))
  // Refreshes the registry now, so that it need not be proven again during the window.
  await log.view.refresh()
  let newest: Done | undefined
  const leaves = new Array<number>(proposers).fill(0)
  const load = { callers: proposers, ms: warmUpMs + windowMs, warmUpMs, callsMax }
  const { answers: _, ...figures } = await closedLoop(load, async (n, caller) => {
    const done = await writers[caller % writers.length]!.put(`${prefix}-${n % names}`, values[n % values.length]!)
    // A put that is not applied throws. One that was applied has a later leaf than the caller's previous put.
    if (done.leaf <= leaves[caller]!) throw new Error(`a put was answered with ${done.position}, an earlier position`)
    leaves[caller] = done.leaf
    newest = done
    if (receipts) await done.receipt()
  })
  // The work that servers do after they have answered counts too.
  await newest?.receipt()
  return figures
}
