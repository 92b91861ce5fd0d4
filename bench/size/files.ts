/** One large file, up and down: its rate, the memory of its program, and the delay of small puts beside it. */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { Bench } from '../bench.ts'
import { measured, type Table } from '../report.ts'
import { namespace, SealedCluster } from '../sealed.ts'
import type { Transfer } from './file-transfer.ts'

const figures: Readonly<Record<keyof Transfer, string>> = {
  megabytesPerSecond: 'MB/s',
  cpuMsPerMegabyte: 'ms of CPU for each MB',
  furtherMegabytes: 'further memory, MB',
  putAloneMs: 'small put alone, median, ms',
  putMs: 'small put beside it, median, ms',
  putMsMax: 'small put beside it, worst, ms',
}

export const files: Bench = {
  name: 'files',
  about: 'upload and download of a file of 2,000 MB, or of as many as --entries says',
  takes: ['entries'],
  rounds: 1,
  async run(context) {
    const { choices, folder, quick, rounds, say, scope } = context
    const { entries: megabytes = quick ? 5 : 2000 } = choices
    const cluster = await SealedCluster.create(join(folder, 'sealed'), context)
    const env = { ...process.env, CIPHERLOG_DIR: cluster.profile.directory, CIPHERLOG_PASSPHRASE: cluster.passphrase }
    const { signal } = scope.adopt(new AbortController(), (stop) => stop.abort())
    const results = { upload: [] as Transfer[], download: [] as Transfer[] }
    for (let round = 0; round < rounds; round++) {
      for (const [direction, into] of Object.entries(results)) {
        say(direction)
        const words = [
          join(import.meta.dirname, 'file-transfer.ts'),
          direction,
          namespace,
          `file-${round}`,
          String(megabytes),
        ]
        into.push(JSON.parse((await promisify(execFile)(process.execPath, words, { env, signal })).stdout) as Transfer)
      }
    }
    const rows: Table['rows'] = Object.entries(figures).map(([figure, title]) => [
      title,
      ...Object.values(results).map((all) => measured(all.map((each) => each[figure as keyof Transfer]))),
    ])
    const notes = [
      'Further memory is the peak resident size above that of the connected program. The target is at most 100 MB.',
      'The small puts use the connection of the transfer.',
    ]
    return [{ title: `A file of ${megabytes} MB`, columns: ['', ...Object.keys(results)], rows, notes }]
  },
}
