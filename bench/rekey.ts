/**
 * Sums that move to a new key, by the whole system: SDK and one node in this process, with a real disk and sockets. The
 * baseline is the library calls that any implementation needs: for each amount one multiplication and one addition of
 * noble, for each vector one key switch of SEAL.
 *
 * Proofs of amounts are made with a known trapdoor, because a thousand real ones take minutes and are not measured here.
 */
import { babyjubjub } from '@noble/curves/misc.js'
import { utf8, systemRandom } from '@cipherlog/core'
import { loadBfvEvaluator } from '@cipherlog/crypto/evaluate/bfv'
import { decodeElgamalCiphertext } from '@cipherlog/crypto/evaluate/elgamal'
import { sha256 } from '@cipherlog/crypto/hash'
import { encryptElgamal, generateElgamalKey, loadBfvClient } from '@cipherlog/crypto/seal'
import { Cipherlog, Keyring, type AmountProver } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { suites } from '@cipherlog/format'
import { sealedAmountStatement } from '@cipherlog/proof'
import { createTrapdoorKey } from '@cipherlog/proof/trapdoor'
import { startTestCluster } from '@cipherlog/testkit/cluster'
import type { Bench, BenchContext } from './bench.ts'
import { ownCpuSeconds } from './cpu.ts'
import { measured, ratio, type Cell } from './report.ts'

const { Point } = babyjubjub
const suite = suites.bfv4096
const circuit = 'sealed-amount-32'
/** Contributions that are sent at the same time. */
const together = 64

export const rekey: Bench = {
  name: 'rekey',
  about: 'sums that move to a new key, against the raw library calls',
  async run(context) {
    const { quick, rounds, say } = context
    const [amounts, vectors] = quick ? [4, 2] : [1_000, 200]
    const system = await start(context, amounts, vectors)
    const seconds = { amounts: [] as number[], vectors: [] as number[] }
    const raw = { amounts: [] as number[], vectors: [] as number[] }
    for (let round = 0; round < rounds; round++) {
      say(`round ${round + 1} of ${rounds}`)
      await system.rotate()
      raw.amounts.push(await secondsOf(() => multiplyAndAdd(amounts)))
      seconds.amounts.push(await secondsOf(() => system.rekeyAmounts(amounts)))
      raw.vectors.push(await switchKeys(vectors))
      seconds.vectors.push(await secondsOf(() => system.rekeyVectors(vectors)))
    }
    const row = (name: string, count: number, which: keyof typeof raw): Cell[] => {
      const [all, library] = [measured(seconds[which]), measured(raw[which])]
      return [name, measured([count]), all, library, ratio(all, library)]
    }
    return [
      {
        title: 'Sums moved to a new key',
        columns: ['sums', 'number', 's of CPU', 's of CPU, library calls alone', 'ratio'],
        rows: [row('amounts (ElGamal)', amounts, 'amounts'), row('vectors (bfv-4096)', vectors, 'vectors')],
        notes: [
          'Everything is in the time of the system: listing and reading the sums with their proofs, the proof of the rekey or the comparison by the second reader, a node that checks and writes it, and the receipt.',
        ],
      },
    ]
  },
}

/** The CPU time of all threads. Elapsed time would vary with the load of the machine. */
async function secondsOf(work: () => Promise<void> | void): Promise<number> {
  const begun = ownCpuSeconds()
  await work()
  return ownCpuSeconds() - begun
}

async function start({ scope, say }: BenchContext, amounts: number, vectors: number) {
  const trapdoor = createTrapdoorKey(sha256(utf8('rekey bench')))
  const prover: AmountProver = {
    proveSealedAmount: (input) => Promise.resolve(trapdoor.prove(sealedAmountStatement(input), systemRandom.bytes(32))),
    close: () => Promise.resolve(),
  }
  const r1cs = sha256(utf8('r1cs'))
  const cluster = await startTestCluster({
    circuits: [{ id: circuit, r1cs, verificationKey: trapdoor.verificationKey }],
  })
  scope.defer(() => cluster.stop())
  const { endpoints, trustPolicy } = cluster
  const first = new Keyring()
  const second = new Keyring([first.addNameKey(trustPolicy.cluster, systemRandom)])
  const connect = async (keyring: Keyring): Promise<Cipherlog> => {
    const log = await Cipherlog.connect({ endpoints, trustPolicy, keyring, prover })
    scope.defer(() => log.close())
    return log
  }
  const operator = new Operator(await connect(first), { signers: [cluster.operator] })
  const grants = [{ namespaces: '*', operations: ['add', 'rekey'] }]
  for (const keyring of [first, second]) await operator.addClient({ grants, keyring })
  const readers = [first, second]
  const { keyset: ofAmounts } = await operator.createKeyset({ suite: suites.elgamalBjj, readers })
  const { keyset: ofVectors } = await operator.createKeyset({ suite, readers })
  await operator.createNamespace({
    name: 'amounts',
    machine: 'counter',
    suite: suites.elgamalBjj,
    keyset: ofAmounts,
    circuit,
  })
  const vector = { length: 8, maxAbs: 1_000, maxCount: 1_000 }
  await operator.createNamespace({ name: 'vectors', machine: 'vector', suite, keyset: ofVectors, vector })

  say(`adding ${amounts} amounts and ${vectors} vectors`)
  const [log, other] = [await connect(first), await connect(second)]
  const inGroups = async (count: number, add: (cell: string) => Promise<unknown>): Promise<void> => {
    for (let from = 0; from < count; from += together) {
      const some = Array.from({ length: Math.min(together, count - from) }, (_, i) => add(`sum ${from + i}`))
      await Promise.all(some)
    }
  }
  await inGroups(amounts, (cell) => log.counter('amounts').add(1n, { cell }))
  await inGroups(vectors, (cell) => log.vector('vectors').add([1, 2, 3], { cell }))
  const checked = async (rekeyed: Promise<{ readonly moved: number }>, count: number): Promise<void> => {
    const { moved } = await rekeyed
    if (moved !== count) throw new Error(`${moved} of ${count} sums were moved`)
  }
  return {
    rotate: async () => {
      for (const keyset of [ofAmounts, ofVectors]) await operator.rotateKey({ keyset, readers, graceMs: 0 })
    },
    rekeyAmounts: (count: number) => checked(log.rekey(ofAmounts), count),
    rekeyVectors: async (count: number) => {
      const keySwitches = await log.makeKeySwitches(ofVectors)
      await checked(other.rekey(ofVectors, { keySwitches }), count)
    },
  }
}

/** c2 + d·c1 for each sum. */
function multiplyAndAdd(count: number): void {
  const { publicKey } = generateElgamalKey(systemRandom)
  const { ciphertext } = encryptElgamal({ publicKey, amount: 1n, random: systemRandom })
  const { c1, c2 } = decodeElgamalCiphertext(ciphertext, { allowIdentity: false })
  const difference = Point.Fn.ORDER / 3n
  for (let i = 0; i < count; i++) Point.fromAffine(c1).multiply(difference).add(Point.fromAffine(c2)).toAffine()
}

/** Seconds to load, switch and save each sum. */
async function switchKeys(count: number): Promise<number> {
  const client = await loadBfvClient(suite)
  const [from, to] = [client.generateKey(), client.generateKey()]
  const keySwitch = client.makeKeySwitch({ from: from.secretKey, to: to.secretKey })
  const sum = client.encrypt({ publicKey: from.publicKey, values: [1, 2, 3] })
  const evaluator = await loadBfvEvaluator(suite)
  return secondsOf(() => void evaluator.switchKey(keySwitch, new Array<Uint8Array>(count).fill(sum)))
}
