/**
 * Vectors (BFV) added to a sum by the whole system, per second, compared with the minimum that a node must do for each:
 * gate, load and add in one thread.
 *
 * Contributions are encrypted before the clock starts and sent again and again, each time as a new command: BFV
 * ciphertexts are bound to no command, so the nodes have the same work with them, and the client has little.
 */
import { join } from 'node:path'
import { systemRandom } from '@cipherlog/core'
import { bfvSuites } from '@cipherlog/crypto/evaluate/bfv'
import { sha256 } from '@cipherlog/crypto/hash'
import { loadBfvClient } from '@cipherlog/crypto/seal'
import type { Cipherlog } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { suites, type CommandHead } from '@cipherlog/format'
import { inTurns, percentile, type Bench, type BenchContext } from './bench.ts'
import { cpuSecondsOf } from './cpu.ts'
import { measureVectors } from './proofs.ts'
import { measured, ratio } from './report.ts'
import { SealedCluster } from './sealed.ts'

const suite = suites.bfv4096
const vectors = 'bench/vectors'
/** So that one is on its way while another is checked: a session has one bundle in flight. */
const sessions = 4
/** 2 MB of ciphertexts. */
const bundle = 16

export const fhe: Bench = {
  name: 'fhe',
  about: 'encrypted vectors added per second by the whole system, against gate, load and add in one thread',
  async run(context) {
    const { folder, scope, quick, rounds, say } = context
    say('starting nodes')
    const cluster = await SealedCluster.create(join(folder, 'sealed'), context)
    const { log } = cluster
    const contribute = await contributions(log)
    const others = await Promise.all(Array.from({ length: sessions - 1 }, () => cluster.connect()))
    for (const other of others) scope.defer(() => other.close())
    const writers = [log, ...others]
    // One after the other, because handles of one client would otherwise open the same session at the same time.
    for (const { lowLevel } of writers) await lowLevel.proposeBundle(await lowLevel.sealBundle(contribute()))
    const figures = { system: [] as number[], floor: [] as number[], cpu: [] as number[] }

    const system = async (): Promise<void> => {
      const [start, cpu] = [performance.now(), await cpuSecondsOf(cluster.pids)]
      const until = start + (quick ? 100 : 5_000)
      const counts = await Promise.all(
        writers.map(async ({ lowLevel }) => {
          let count = 0
          do {
            const { verdicts } = await lowLevel.proposeBundle(await lowLevel.sealBundle(contribute()))
            if (verdicts.some((verdict) => verdict !== 0)) throw new Error('a contribution was rejected')
            count += bundle
          } while (performance.now() < until)
          return count
        }),
      )
      // Sums are computed after the answers are sent. A receipt waits for them.
      await (await log.vector(vectors).add([1])).receipt()
      const count = counts.reduce((sum, each) => sum + each, 1)
      figures.system.push((count * 1_000) / (performance.now() - start))
      figures.cpu.push((((await cpuSecondsOf(cluster.pids)) - cpu) * 1_000) / count)
    }
    const floor = async (): Promise<void> => {
      const { add } = await measureVectors({ ...context, rounds: 1 } satisfies BenchContext)
      figures.floor.push(
        1_000 /
          percentile(
            add.map(({ elapsed }) => elapsed),
            0.5,
          ),
      )
    }
    say('warming up')
    await system()
    for (const values of Object.values(figures)) values.length = 0
    for (let round = 0; round < rounds; round++) {
      say(`round ${round + 1} of ${rounds}`)
      await inTurns(round, [system, floor])
    }
    const [whole, raw] = [measured(figures.system), measured(figures.floor)]
    return [
      {
        title: `Vectors added to one sum (\`${bfvSuites[suite].name}\`)`,
        columns: ['', 'figure'],
        rows: [
          ['whole system, contributions per second', whole],
          ['gate, load, add and save in one thread, per second', raw],
          ['system / one thread', ratio(whole, raw)],
          ['CPU of all nodes together, ms per contribution', measured(figures.cpu)],
        ],
        notes: [
          `Encrypted beforehand; ${sessions} sessions of one client process send bundles of ${bundle}, ` +
            `${bfvSuites[suite].ciphertextBytes.toLocaleString('en-US')} bytes each contribution. Counted until a receipt ` +
            'covers the sum. Every node adds every contribution, so on one machine they share its cores.',
        ],
      },
    ]
  },
}

/**
 * Creates the namespace. The returned function makes a bundle of new commands from ciphertexts that are encrypted here.
 */
async function contributions(log: Cipherlog): Promise<() => Parameters<Cipherlog['lowLevel']['sealBundle']>[0]> {
  const operator = new Operator(log)
  const { keyset } = await operator.createKeyset({ suite, readers: [log.keyring] })
  const limits = { length: bfvSuites[suite].n, maxAbs: 1, maxCount: 1_000_000 }
  await operator.createNamespace({ name: vectors, machine: 'vector', suite, keyset, vector: limits })
  const { registry } = await log.view.refresh()
  const publicKey = registry.keyset(keyset)!.versions.get(1)!.version.publicKey!
  const client = await loadBfvClient(suite)
  const bodies = Array.from({ length: bundle }, (_, i) => {
    const ciphertext = client.encrypt({ publicKey, values: [i % 2] })
    return { ciphertext, ref: { sha256: sha256(ciphertext), bytes: ciphertext.length } }
  })
  const key = systemRandom.bytes(33)
  return () =>
    bodies.map(({ ciphertext, ref }) => {
      const commandId = systemRandom.bytes(16)
      const head: CommandHead = {
        namespace: vectors,
        op: 'add',
        key,
        keyset,
        keyEpoch: 1,
        suite,
        commandId,
        ciphertext: ref,
      }
      return { head, bodies: { ciphertext } }
    })
}
