/**
 * The rate of an honest writer while a registered client floods the leader with invalid proofs.
 *
 * The flooder's proofs are well-formed and all different, so that each costs a full check and its confirmation. It sends the
 * next bundle as soon as one is refused, and ignores `retryAfterMs`.
 */
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { connectAs } from '@cipherlog/cluster'
import { Cipherlog, inMemory } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { tlsOf } from '@cipherlog/client/profile'
import { errorCode, systemRandom } from '@cipherlog/core'
import { entryKinds } from '@cipherlog/format'
import type { BenchContext } from '../bench.ts'
import { cpuSecondsOf } from '../cpu.ts'
import { measured, ratio, type Table } from '../report.ts'
import { createCounter, SealedCluster } from '../sealed.ts'

const honestCallers = 64
const floodCallers = 32
/** In every second bundle of the flood, this many valid proofs precede the invalid one. */
const validBefore = 31

export async function measureFlood(context: BenchContext): Promise<Table[]> {
  const { folder, quick, rounds, scope, say } = context
  const durationMs = quick ? 500 : 10_000
  say('starting the nodes')
  const cluster = await SealedCluster.create(join(folder, 'flood'), context)
  await createCounter(cluster.log, 'usage')
  const honest = await connectAs(cluster.profile, cluster.passphrase, { memory: inMemory(), proofThreads: 1 })
  scope.defer(() => honest.close())
  const terms = async () => (await honest.status()).replicas.map(({ status }) => status?.term).join()

  const nodesMs: number[] = []
  const rateOfHonest = async (): Promise<number> => {
    let [done, isOver] = [0, false]
    const [began, cpu] = [performance.now(), await cpuSecondsOf(cluster.pids)]
    const write = async (): Promise<void> => {
      for (; !isOver; done++) await honest.counter('usage').add(1n)
    }
    const end = setTimeout(durationMs).then(() => (isOver = true))
    await Promise.all([end, ...Array.from({ length: quick ? 4 : honestCallers }, write)])
    nodesMs.push((1000 * ((await cpuSecondsOf(cluster.pids)) - cpu)) / done)
    return done / ((performance.now() - began) / 1000)
  }
  say('warming up')
  await rateOfHonest()
  nodesMs.length = 0
  const [quiet, flooded, checked, refused, elections] = [[], [], [], [], []] as [
    number[],
    number[],
    number[],
    number[],
    number[],
  ]
  for (let round = 0; round < rounds; round++) {
    say(`round ${round + 1} of ${rounds}`)
    // A new client, because the leader remembers the failures of the last one.
    const flood = await flooderOf(cluster, scope)
    const termsBefore = await terms()
    quiet.push(await rateOfHonest())
    const stop = new AbortController()
    const [rate, refusals] = await Promise.all([rateOfHonest().finally(() => stop.abort()), flood(stop.signal)])
    flooded.push(rate)
    checked.push(refusals.ERR_PROOF)
    refused.push(refusals.ERR_BUSY)
    elections.push(Number((await terms()) !== termsBefore))
  }
  return [
    {
      title: 'A flood of invalid proofs',
      columns: [`${durationMs / 1000} s`, ''],
      rows: [
        ['honest amounts a second, alone', measured(quiet)],
        ['honest amounts a second, during the flood', measured(flooded)],
        ['ratio', ratio(measured(flooded), measured(quiet))],
        ['ms of CPU of all nodes per honest amount, alone', measured(nodesMs.filter((_, i) => i % 2 === 0))],
        ['the same, during the flood', measured(nodesMs.filter((_, i) => i % 2 === 1))],
        ['bundles of the flood that were checked and refused', measured(checked)],
        ['bundles of the flood that were refused unchecked', measured(refused)],
        ['1 if there was an election', measured(elections)],
      ],
      notes: [`The honest writer proves in one thread. The flooder keeps ${floodCallers} bundles in flight.`],
    },
  ]
}

/** @returns a function that floods until its signal aborts, and counts the refusals. */
async function flooderOf({ log, endpoints, trustPolicy, profile }: SealedCluster, scope: AsyncDisposableStack) {
  const identity = await new Operator(log).addClient({ grants: [{ namespaces: 'usage', operations: ['add'] }] })
  const options = { endpoints, trustPolicy, identity, keyring: log.keyring, tls: await tlsOf(profile) }
  const flooder = await Cipherlog.connect(options)
  scope.defer(() => flooder.close())
  const { lowLevel, replicas } = flooder
  const seal = () => flooder.counter('usage').sealAdd(1n)
  const [template, ...valid] = await Promise.all(Array.from({ length: 1 + validBefore }, seal))
  const invalid = () => {
    const proof = template!.bodies.proof!.slice()
    proof.set(systemRandom.bytes(16), proof.length - 16)
    return lowLevel.replaceBodies(template!, { ...template!.bodies, proof })
  }
  return async (signal: AbortSignal) => {
    const refusals = { ERR_PROOF: 0, ERR_BUSY: 0 }
    const send = async (_: unknown, caller: number): Promise<void> => {
      while (!signal.aborted) {
        const { signed, body } = await lowLevel.sealBundle([...(caller % 2 === 0 ? [] : valid), invalid()])
        const proposal = { kind: entryKinds.commandBundle, signed, body, receipt: false }
        const outcome = await replicas.propose(replicas.preferred, proposal).catch((error: unknown) => error)
        const code = errorCode(outcome)
        if (code !== 'ERR_PROOF' && code !== 'ERR_BUSY')
          throw new Error('an invalid proof was not refused', { cause: outcome })
        refusals[code]++
      }
    }
    // The first bundle opens the session, and finds the leader.
    await lowLevel.sealBundle([invalid()])
    await Promise.all(Array.from({ length: floodCallers }, send))
    return refusals
  }
}
