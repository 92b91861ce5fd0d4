/**
 * The time to open a sum: random sums below each bound, by the search that readers use. The first round includes making
 * or loading the tables.
 */
import { babyjubjub } from '@noble/curves/misc.js'
import { bytesToBigint, systemRandom } from '@cipherlog/core'
import { decodeElgamalCiphertext, encodeElgamalCiphertext } from '@cipherlog/crypto/evaluate/elgamal'
import { encryptElgamal, generateElgamalKey, openElgamal } from '@cipherlog/crypto/seal'
import type { Bench } from './bench.ts'
import { ownCpuSeconds } from './cpu.ts'
import { measured, type Cell } from './report.ts'

const { Point } = babyjubjub
const keys = generateElgamalKey(systemRandom)

export const sums: Bench = {
  name: 'sums',
  about: 'opening sums of a counter',
  async run({ rounds, quick, say }) {
    const rows: Cell[][] = []
    for (const bits of quick ? [24, 54] : [24, 36, 40, 54]) {
      say(`sums below 2^${bits}`)
      const [seconds, cpu]: [number[], number[]] = [[], []]
      for (let round = 0; round < rounds; round++) {
        const sum = bytesToBigint(systemRandom.bytes(8)) >> BigInt(64 - bits)
        const ciphertext = encryptSum(sum)
        const [start, cpuStart] = [performance.now(), ownCpuSeconds()]
        const opened = await openElgamal({ secretKey: keys.secretKey, ciphertext, max: 2n ** BigInt(bits) - 1n })
        if (opened !== sum) throw new Error(`${sum} opened to ${opened}`)
        seconds.push((performance.now() - start) / 1_000)
        cpu.push(ownCpuSeconds() - cpuStart)
      }
      const average = cpu.reduce((all, one) => all + one) / rounds
      const contributions = Math.max(1, 2 ** (bits - 32))
      rows.push([`2^${bits}`, measured([contributions]), measured(seconds), measured(cpu), measured([average])])
    }
    return [
      {
        title: 'Opening a sum',
        columns: ['sums below', 'largest amounts in it', 's', 's of CPU', 's of CPU, average'],
        rows,
        notes: ['One thread. Above 2^40 the time is a matter of luck: one search in 20 takes three times the average.'],
      },
    ]
  },
}

/** The encryption of a sum, as many contributions would make it. */
function encryptSum(sum: bigint): Uint8Array {
  const zero = encryptElgamal({ publicKey: keys.publicKey, amount: 0n, random: systemRandom }).ciphertext
  const { c1, c2 } = decodeElgamalCiphertext(zero, { allowIdentity: false })
  const point = sum === 0n ? Point.ZERO : Point.BASE.multiplyUnsafe(sum)
  return encodeElgamalCiphertext({ c1, c2: Point.fromAffine(c2).add(point).toAffine() })
}
