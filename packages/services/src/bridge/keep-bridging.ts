/** Starts a bridge again, with a new connection to the broker, after every failure that may pass. */
import { setTimeout as sleep } from 'node:timers/promises'
import { exitCodeOf, exitCodes } from '@cipherlog/common/exit-codes'
import { CipherlogError, doubledPause, errorCode } from '@cipherlog/core'
import { connectionOptions, withBroker, type Broker } from './nats.ts'

/** The pause after a failure, or after another bridge was faster. It grows while no message passes, because an attempt can cost a write. */
const [pauseMsMin, pauseMsMax] = [1000, 60_000]

interface BridgeRun {
  /** The URLs of the NATS servers, separated by commas. */
  readonly server: string
  /** It names the credentials. */
  readonly env: Readonly<NodeJS.ProcessEnv>
  /** Does not wait for a broker or a cluster that is down. */
  readonly once: boolean
  readonly signal: AbortSignal
}

interface BridgeProgress {
  /** The number of messages that have passed. */
  readonly count: number
  retrying(code: string, message: string): void
}

export async function keepBridging(
  { server, env, once, signal }: BridgeRun,
  progress: BridgeProgress,
  attempt: (broker: Broker) => Promise<void>,
): Promise<void> {
  for (let pauseMs = 0; !signal.aborted;) {
    const before = progress.count
    let hasConnected = false
    try {
      // The files are read again, so that renewed credentials need no restart.
      return await withBroker(await connectionOptions(server, env), (broker) => {
        hasConnected = true
        return attempt(broker)
      })
    } catch (error) {
      const isDown = exitCodeOf(error) === exitCodes.unavailable || errorCode(error) === 'ERR_KEY_UNPROVEN'
      if (signal.aborted && (isDown || errorCode(error) === 'ERR_ABORTED')) return
      const hasLostRace = errorCode(error) === 'ERR_REJECTED_CHANGED'
      if (!(error instanceof CipherlogError) || !(hasLostRace || (isDown && !once))) throw error
      progress.retrying(error.code, hasLostRace ? 'Another bridge has moved the offset.' : error.message)
      const isStuck = hasConnected && !hasLostRace && progress.count === before
      pauseMs = Math.max(pauseMsMin, isStuck ? doubledPause(pauseMs, pauseMsMax) : 0)
    }
    // An abort ends the pause, and then the loop.
    await sleep(pauseMs, undefined, { signal }).catch(() => undefined)
  }
}
