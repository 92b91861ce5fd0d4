/**
 * Reads the clocks of replicas. If there is no recent checkpoint, they show why: this machine's clock is wrong, a
 * replica's is, or no quorum signs.
 *
 * A replica's report of its clock is not verified. It only explains a refusal, and never overrides one.
 */
import { formatOffset, middleOf, PolicyError, type TimedClock } from '@cipherlog/core'
import type { StaleCause } from '@cipherlog/registry'
import type { Replicas } from '../transport/replicas.ts'

/** Clocks under NTP differ by milliseconds. Nodes use the same limit to call a clock wrong. */
const toleranceMs = 10_000
/** Time to wait for a replica's answer. */
const answerMsMax = 2_000

interface ReplicaClock {
  readonly endpoint: string
  /** Lowercase hex. */
  readonly peerId: string
  /** Milliseconds ahead of this machine's clock; negative: behind. */
  readonly aheadMs: number
}

/** Whether a proven checkpoint may still be used. One from the future was proven before this machine's clock was corrected. */
export function isRecent(
  { cosignedAtSeconds }: { readonly cosignedAtSeconds: number },
  { clock, registryMaxAgeMs }: { readonly clock: TimedClock; readonly registryMaxAgeMs: number },
): boolean {
  return Math.abs(clock.now() - cosignedAtSeconds * 1000) <= registryMaxAgeMs
}

/**
 * Adds the reason to a refusal, from the clocks of the replicas.
 * @param stale - `ERR_KEY_UNPROVEN` with `details.reason` `stale`; `details.quorum` says how many must sign.
 */
export async function explainStale(stale: PolicyError, replicas: Replicas, clock: TimedClock): Promise<PolicyError> {
  const clocks = await askClocks(replicas, clock)
  const quorum = Number(stale.details['quorum'])
  // If no replica reports its clock, the original error must suffice. It has the times of the signatures.
  if (clocks.length === 0) return stale
  const explained = (because: StaleCause, what: string): PolicyError =>
    new PolicyError('ERR_KEY_UNPROVEN', `The registry is not proven: ${what} Nothing was sealed.`, {
      cause: stale,
      details: { ...stale.details, because, clocks },
    })
  const wrong = clocks.filter(({ aheadMs }) => Math.abs(aheadMs) > toleranceMs)
  if (clocks.length - wrong.length >= quorum) {
    return explained(
      'no-quorum',
      `${clocks.length} replicas answer and their clocks are right, but they have cosigned nothing recently; check \`cipherlog cluster status\` and their logs.`,
    )
  }
  const middle = middleOf(clocks.map(({ aheadMs }) => aheadMs))
  const agreeing = clocks.filter(({ aheadMs }) => Math.abs(aheadMs - middle) <= toleranceMs)
  if (Math.abs(middle) > toleranceMs && agreeing.length >= quorum) {
    return explained(
      'client-clock',
      `the clock of this machine is ${formatOffset(-middle, `those of ${agreeing.length} replicas`)}; set it, and synchronise it with NTP.`,
    )
  }
  if (wrong.length > 0) {
    const each = wrong.map((one) => `the clock of ${named(one)} is ${formatOffset(one.aheadMs, "this machine's")}`)
    return explained(
      'replica-clock',
      `${each.join(', and ')}, so too few replicas sign with a correct clock; set it, and synchronise it with NTP.`,
    )
  }
  return explained(
    'no-quorum',
    `too few replicas answer: ${clocks.length}, while ${quorum} must cosign; start the others.`,
  )
}

async function askClocks(replicas: Replicas, clock: TimedClock): Promise<ReplicaClock[]> {
  let cancel = (): void => undefined
  const late = new Promise<undefined>((resolve) => (cancel = clock.after(answerMsMax, () => resolve(undefined))))
  const ask = async (endpoint: string): Promise<ReplicaClock | undefined> => {
    const askedAt = clock.now()
    const { peerId, clockMs } = await replicas.connection(endpoint).status()
    const middle = (askedAt + clock.now()) / 2
    return clockMs === undefined ? undefined : { endpoint, peerId, aheadMs: Math.round(clockMs - middle) }
  }
  const answers = await Promise.all(
    // A replica that does not answer is left out.
    replicas.addresses.map((endpoint) => Promise.race([ask(endpoint).catch(() => undefined), late])),
  )
  cancel()
  // One replica may have two addresses.
  return [...new Map(answers.flatMap((each) => (each === undefined ? [] : [[each.peerId, each] as const]))).values()]
}

const named = ({ peerId, endpoint }: ReplicaClock): string => `replica ${peerId} (${endpoint})`
