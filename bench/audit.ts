/** How long an audit of a trail takes as the trail grows, compared with hashing the bytes of its files once. */
import { createHash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { inTurns, type Bench } from './bench.ts'
import { bytesBelow } from './folders.ts'
import { measured, ratio, type Cell } from './report.ts'
import { SealedCluster } from './sealed.ts'
import { auditMs, writeBundles } from './stored.ts'

const bundle = 256

export const audit: Bench = {
  name: 'audit',
  about: 'time of an audit as the trail grows, against hashing its bytes',
  async run({ folder, scope, quick, rounds, say }) {
    say('starting a node')
    // The trail is the same for any number of replicas.
    const cluster = await SealedCluster.create(join(folder, 'sealed'), { scope, quick }, { replicas: 1 })
    const trail = cluster.nodes[0]!.trailDirectory
    const rows: Cell[][] = []
    let written = 0
    const sizes = quick ? [512, 1_024] : [10_240, 102_400]
    for (const size of sizes) {
      if (written > 0) await cluster.start()
      say(`writing up to ${size} commands`)
      await writeBundles(cluster, { bundle, commands: size - written })
      written = size
      await cluster.stop()
      const times = { audit: [] as number[], hashing: [] as number[] }
      for (let round = 0; round < rounds; round++) {
        say(`round ${round + 1} of ${rounds}: auditing ${size} commands`)
        await inTurns(round, [
          async () => void times.audit.push(...(await auditMs(trail, cluster.trustPolicy, 1))),
          async () => void times.hashing.push(await hashingMs(trail)),
        ])
      }
      const megabytes = ((await bytesBelow(trail, () => 'all')).get('all') ?? 0) / 1e6
      const [audited, hashed] = [measured(times.audit), measured(times.hashing)]
      const perThousand = measured(times.audit.map((ms) => (ms * 1_000) / size))
      rows.push([
        size.toLocaleString('en-US'),
        measured([megabytes]),
        audited,
        perThousand,
        hashed,
        ratio(audited, hashed),
      ])
    }
    return [
      {
        title: `Auditing a trail in bundles of ${bundle}`,
        columns: [
          'commands',
          'MB',
          'audit, ms',
          'ms per 1,000 commands',
          'SHA-256 of its files, ms',
          'audit / hashing',
        ],
        rows,
        notes: ['One thread each, files in the page cache. An audit checks every signature, verdict and root besides.'],
      },
    ]
  },
}

async function hashingMs(folder: string): Promise<number> {
  const start = performance.now()
  for (const entry of await readdir(folder, { recursive: true, withFileTypes: true })) {
    if (entry.isFile()) await pipeline(createReadStream(join(entry.parentPath, entry.name)), createHash('sha256'))
  }
  return performance.now() - start
}
