/** Samples of the file in which a node stores the progress of retention. */
import { encode } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import * as sweeps from '@cipherlog/format/sweep-progress'
import { sample, type Sample } from './sample.ts'

const trail: sweeps.SweptTrail = {
  generation: 0,
  size: 0,
  periods: [['prices', 0]],
  scanned: [[0, 400]],
  kept: [[399, 51_200, 8]],
  keptAfterRound: 48_000,
  roundAt: 1_700_000_000_000,
  roundEnd: 0,
  deletions: 12,
  emptied: [],
}
const valueRound = { conditions: '', logTime: 0, publishedSize: 0, nextPacks: 0 }
const log: sweeps.SweptLog = { origin: 'example.org/log/0', trails: [trail], valueRound }
const progress: sweeps.SweepProgress = { version: 1, logs: [log] }
const content = encode(sweeps.sweepProgress, progress)

export const sweepSamples: readonly Sample[] = [
  sample(sweeps.sweptTrail, trail),
  sample(sweeps.sweptLog, log),
  sample(sweeps.sweepProgress, progress),
  sample(sweeps.sweepProgressFile, [content, sha256(content)]),
]
