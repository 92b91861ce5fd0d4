/** The client's CPU for a contribution to statistics against one encryption with bare node-seal, and for reading a part as it fills. */
import { join } from 'node:path'
import type { Cipherlog } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { bfvSuites } from '@cipherlog/crypto/evaluate/bfv'
import { suites } from '@cipherlog/format'
import initializeSeal from 'node-seal'
import { createSealContext } from '../../packages/crypto/src/evaluate/bfv/context.ts'
import { inTurns, type Bench } from '../bench.ts'
import { ownCpuSeconds } from '../cpu.ts'
import { measured, ratio } from '../report.ts'
import { SealedCluster } from '../sealed.ts'

const origins = Array.from({ length: 59 }, (_, i) => `airport-${i}`)

/** It takes 3,601 of the 4,096 slots. */
const declaration = {
  measures: {
    delay: { min: -120, max: 1440, buckets: [-15, -5, 0, 5, 15, 30, 60, 120] },
    distance: { min: 0, max: 5000 },
  },
  groups: { origin: [...origins, '*'] },
  related: ['delay', 'distance'],
}

const rowsOf = (count: number) =>
  Array.from({ length: count }, (_, i) => ({
    delay: ((i * 7919) % 1561) - 120,
    distance: (i * 104_729) % 5001,
    origin: origins[i % origins.length]!,
  }))

interface Cost {
  readonly cpu: number
  readonly elapsed: number
}

/** Milliseconds for each call. */
async function costOf(count: number, call: () => unknown): Promise<Cost> {
  const [cpu, start] = [ownCpuSeconds(), performance.now()]
  for (let i = 0; i < count; i++) await call()
  return { cpu: ((ownCpuSeconds() - cpu) * 1000) / count, elapsed: (performance.now() - start) / count }
}

export const statistics: Bench = {
  name: 'statistics',
  about: 'adding rows to statistics against one encryption with bare node-seal, and reading a part as it fills',
  async run(context) {
    const { folder, quick, rounds, say } = context
    say('starting nodes')
    const { log } = await SealedCluster.create(join(folder, 'sealed'), context)
    const [calls, few, many, large] = quick ? [2, 2, 4, 10_000] : [50, 10, 1000, 1_000_000]
    const [thousand, million] = [rowsOf(1000), rowsOf(large)]
    const [adding, young, old] = [await create(log, 'adding'), await create(log, 'young'), await create(log, 'old')]
    say(`adding ${few + many} contributions`)
    for (let i = 0; i < few + many; i++) await (i < few ? young : old).add(thousand)
    const encrypt = await bareEncryption()
    const sides = {
      bare: () => costOf(calls, encrypt),
      thousand: () => costOf(calls, () => adding.add(thousand)),
      million: () => costOf(1, () => adding.add(million)),
      young: () => costOf(calls, () => young.read()),
      old: () => costOf(calls, () => old.read()),
    }
    const costs = new Map(Object.values(sides).map((side) => [side, new Array<Cost>()]))
    for (const side of costs.keys()) await side()
    for (let round = 0; round < rounds; round++) {
      say(`round ${round + 1} of ${rounds}`)
      await inTurns(
        round,
        [...costs].map(
          ([side, all]) =>
            async () =>
              void all.push(await side()),
        ),
      )
    }
    const { rows, contributions } = await adding.read()
    const [expectedRows, expected] = [(rounds + 1) * (calls * 1000 + large), (rounds + 1) * (calls + 1)]
    if (rows !== expectedRows || contributions !== expected) throw new Error('a call was not exactly one contribution')
    const figures = (side: keyof typeof sides, of: keyof Cost) =>
      measured(costs.get(sides[side])!.map((each) => each[of]))
    const row = (title: string, side: keyof typeof sides, base: keyof typeof sides) => [
      title,
      figures(side, 'cpu'),
      ratio(figures(side, 'cpu'), figures(base, 'cpu')),
      figures(side, 'elapsed'),
      ratio(figures(side, 'elapsed'), figures(base, 'elapsed')),
    ]
    const columns = ['', "ms of the client's CPU", 'ratio', 'ms', 'ratio']
    const text = (count: number): string => count.toLocaleString('en-US')
    return [
      {
        title: 'One contribution to statistics',
        columns,
        rows: [
          row('bare node-seal: encode, encrypt and save', 'bare', 'bare'),
          row('add 1,000 rows', 'thousand', 'bare'),
          row(`add ${text(large)} rows`, 'million', 'bare'),
        ],
        notes: ['Two related measures, 10 buckets and 60 groups. Each call waits for the answer of the cluster.'],
      },
      {
        title: 'Reading statistics with one part',
        columns,
        rows: [
          row(`after ${few} contributions`, 'young', 'young'),
          row(`after ${text(many)} contributions`, 'old', 'young'),
        ],
        notes: ['A read lists the parts and fetches each from a quorum. Nothing of a part is cached.'],
      },
    ]
  },
}

async function create(log: Cipherlog, name: string) {
  await new Operator(log).ensureNamespace({ name, machine: 'statistics', statistics: declaration })
  return log.statistics(name, declaration)
}

/** The least work for one ciphertext: the key is loaded, and all objects are reused. */
async function bareEncryption(): Promise<() => Uint8Array> {
  const suite = bfvSuites[suites.bfv4096]
  const seal = await initializeSeal()
  const context = createSealContext(seal, suite)
  const encryptor = new seal.Encryptor(context, new seal.KeyGenerator(context).createPublicKey())
  const [encoder, plaintext, ciphertext] = [new seal.BatchEncoder(context), new seal.Plaintext(), new seal.Ciphertext()]
  const slots = BigInt64Array.from({ length: suite.n }, (_, i) => BigInt((i % 2049) - 1024))
  return () => {
    encoder.encode(slots, plaintext)
    encryptor.encrypt(plaintext, ciphertext)
    return ciphertext.saveToArray(seal.ComprModeType.none) as Uint8Array
  }
}
