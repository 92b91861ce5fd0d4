/** Trails on web servers, for `cipherlog audit`: all logs of a node or of its mirror, or a single trail. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { TrailSource } from '@cipherlog/audit'
import { fetchRange } from '@cipherlog/audit/fetch-file'
import { httpTrail, type HttpTrailOptions } from '@cipherlog/audit/http-trail'
import { mirroredTrails } from '@cipherlog/audit/mirror'
import { trailsBeside } from '@cipherlog/audit/trails-beside'
import { fetchWithAnyCertificate, fetchWithKnownCertificate } from '@cipherlog/common/trail-fetch'
import { CipherlogError, equalBytes } from '@cipherlog/core'
import type { TrustPolicy } from '@cipherlog/format'

/** The pauses between attempts double. The command gives up instead of a longer one. */
const pauseMsMax = 4000
/** How often a node's logs are listed, until the root log has stood still meanwhile. */
const listingsMax = 5

export interface Trails {
  readonly trail: TrailSource
  readonly older: readonly TrailSource[]
  readonly groups: readonly TrailSource[]
}

export class TrailUrls {
  readonly #failed = new AbortController()
  readonly #options: HttpTrailOptions

  constructor(onWait?: (text: string) => void, verifyCertificate = false) {
    let silence: string | undefined
    this.#options = {
      fetch: verifyCertificate ? fetchWithKnownCertificate(this.#failed) : fetchWithAnyCertificate(),
      signal: this.#failed.signal,
      leavesMax: Infinity,
      onSilence(why) {
        silence = why ?? silence
        if (why !== undefined) onWait?.(`Waiting for the server (${why}) …`)
      },
      wait: async (ms) => {
        if (ms <= pauseMsMax) return sleep(ms)
        const message = `The trail cannot be fetched (${silence}); check its URL, and try again.`
        this.#failed.abort(new CipherlogError('ERR_UNAVAILABLE', message))
      },
    }
  }

  async open(url: string, trustPolicy: TrustPolicy): Promise<Trails> {
    const { trail, olderGenerations, groups } =
      (await mirroredTrails(url, this.#options)) ?? (await this.#ofNode(await this.#folderOf(url), trustPolicy))
    const sourcesOf = (logs: readonly { readonly source: TrailSource }[]) => logs.map(({ source }) => source)
    return { trail, older: sourcesOf(olderGenerations), groups: sourcesOf(groups) }
  }

  /** A node serves its trail below its address. A static host may answer every request with a page of its own. */
  async #folderOf(url: string): Promise<string> {
    const folder = url.endsWith('/') ? url : `${url}/`
    if (new URL(folder).pathname !== '/') return folder
    const { status, bytes } = await fetchRange(folder, 'trail/policy-chain', { start: 0, length: 1 }, this.#options)
    const cborPair = 0x82
    return status < 300 && bytes[0] === cborPair ? `${folder}trail/` : folder
  }

  /** The root log records the checkpoints of groups, so a group that was listed too early would look rolled back. */
  async #ofNode(folder: string, trustPolicy: TrustPolicy) {
    const checkpoint = async () =>
      (await fetchRange(folder, 'checkpoint', { start: 0, length: 512 }, this.#options)).bytes
    for (let listings = 1; ; listings++) {
      const before = await checkpoint()
      const beside = await trailsBeside(folder, this.#options, () => trustPolicy)
      const trail = httpTrail(folder, this.#options)
      if (beside.groups.length === 0) return { trail, ...beside }
      await trail.list({ runs: true })
      if (listings === listingsMax || equalBytes(before, await checkpoint())) return { trail, ...beside }
    }
  }

  /** An audit reports a file that it cannot read as a problem, but a silent server does not make a trail invalid. */
  requireAnswers(): void {
    this.#failed.signal.throwIfAborted()
  }
}
