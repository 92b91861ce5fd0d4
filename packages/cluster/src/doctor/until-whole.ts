/** Waits until every replica is ready and has its whole state and history, so that one of them can be stopped. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Reporter } from '@cipherlog/common/reporter'
import { CipherlogError } from '@cipherlog/core'
import { probeWhole } from './probe.ts'

const pollMs = 250
/** The log of a script shows no progress line, so it gets a note this often. */
const noteMs = 20_000
/** The wait ends when no replica has reported any change for this long. */
const stallMsMax = 120_000
/** A node that has lost values asks every copy again within this time. */
const lostMsMax = 35_000

/**
 * @param apis - the base URLs of all replicas.
 * @throws CipherlogError `ERR_TIMEOUT` that names the obstacle.
 */
export async function untilWhole(apis: readonly string[], output: Reporter): Promise<void> {
  let notedAt = performance.now()
  // Some reasons count seconds, which is no progress.
  const seen = new Set<string>()
  for (let changedAt = performance.now(); ; await sleep(pollMs)) {
    const answers = await Promise.all(apis.map(async (api) => ({ api, ...(await probeWhole(api)) })))
    const waiting = answers.filter(({ obstacle }) => obstacle !== undefined)
    if (waiting.length === 0) return
    const picture = JSON.stringify(waiting.map(({ api, missing }) => [api, missing]))
    if (!seen.has(picture)) changedAt = performance.now()
    seen.add(picture)
    const { api, obstacle, missing, isLost: hasLost } = waiting[0]!
    if (performance.now() > changedAt + (waiting.every(({ isLost }) => isLost) ? lostMsMax : stallMsMax)) {
      const message = `It is not safe to stop a node: ${api} ${obstacle}. Run \`cipherlog doctor\`, and then wait again.`
      throw new CipherlogError('ERR_TIMEOUT', message)
    }
    const text = `Waiting: ${api} ${missing > 0 && hasLost !== true ? `has ${missing} leaves to fetch` : obstacle} …`
    output.progress(text)
    if (performance.now() < notedAt + noteMs) continue
    notedAt = performance.now()
    output.note(text)
  }
}
