/** Trails on web servers, for `cipherlog audit verify`: the mirror of a node, or a single trail. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { TrailSource } from '@cipherlog/audit'
import { httpTrail, type HttpTrailOptions } from '@cipherlog/audit/http-trail'
import { mirroredTrails } from '@cipherlog/audit/mirror'
import { CipherlogError } from '@cipherlog/core'
import type { Output } from '../../terminal/output.ts'

/** The pauses between attempts double. The command gives up instead of a longer one. */
const pauseMsMax = 4000

export interface Trails {
  readonly trail: TrailSource
  readonly older: readonly TrailSource[]
  readonly groups: readonly TrailSource[]
}

export class TrailUrls {
  readonly #failed = new AbortController()
  readonly #options: HttpTrailOptions

  constructor(output: Output) {
    let silence: string | undefined
    this.#options = {
      fetch,
      signal: this.#failed.signal,
      // The list of files of this many leaves still fits into the heap.
      leavesMax: 2 ** 28,
      onSilence(why) {
        silence = why ?? silence
        if (why !== undefined) output.progress(`Waiting for the server (${why}) …`)
      },
      wait: async (ms) => {
        if (ms <= pauseMsMax) return sleep(ms)
        const message = `The trail cannot be fetched (${silence}); check its URL and the server's certificate, and try again.`
        this.#failed.abort(new CipherlogError('ERR_UNAVAILABLE', message))
      },
    }
  }

  async open(url: string): Promise<Trails> {
    const mirror = await mirroredTrails(url, this.#options)
    if (mirror === undefined) return { trail: httpTrail(url, this.#options), older: [], groups: [] }
    const [older, groups] = [mirror.olderGenerations, mirror.groups].map((logs) => logs.map(({ source }) => source))
    return { trail: mirror.trail, older: older!, groups: groups! }
  }

  /** An audit reports a file that it cannot read as a problem, but a silent server does not make a trail invalid. */
  requireAnswers(): void {
    this.#failed.signal.throwIfAborted()
  }
}
