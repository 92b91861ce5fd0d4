/** Waits until nodes that have just started can commit, and registers the client of the cluster folder. */
import type { Cipherlog } from '@cipherlog/client'
import { readProfile } from '@cipherlog/client/profile'
import { hasNewZones, setNewZones } from '@cipherlog/cluster/new-zones'
import { CipherlogError, errorCode, NotLeaderError, sleep, systemClock, toHex } from '@cipherlog/core'
import type { Context } from './context.ts'
import { bestEffort, withAnonymousClient, withLog } from './session.ts'

/** An election and a first checkpoint take seconds. Other replicas that start at the same time need a few more. */
const quorumMsMax = 30_000
const pollMs = 500
/** Time limit for one attempt to reach the cluster. */
const attemptMsMax = 3_000
/** Errors that a client gets from replicas without a quorum. */
const withoutQuorum: ReadonlySet<string | undefined> = new Set([
  'ERR_KEY_UNPROVEN',
  'ERR_UNAVAILABLE',
  'ERR_NOT_LEADER',
  'ERR_TIMEOUT',
  'ERR_OUTCOME_UNKNOWN',
  'ERR_NOT_PUBLISHED',
])

/**
 * The error that keeps `register` from succeeding; undefined if it succeeded or was asked to stop. Without a quorum it
 * is repeated for a while, because the other replicas may be starting too.
 */
export async function problemOf(register: () => Promise<void>, stopSignal: AbortSignal): Promise<Error | undefined> {
  const deadline = performance.now() + quorumMsMax
  const attempts = async (): Promise<Error | undefined> => {
    while (!stopSignal.aborted) {
      try {
        await register()
        return undefined
      } catch (error) {
        if (!(error instanceof Error)) throw error
        if (!withoutQuorum.has(errorCode(error))) return error
        if (performance.now() > deadline) return noQuorum(error)
      }
      await sleep(systemClock, pollMs)
    }
    return undefined
  }
  return Promise.race([attempts(), aborted(stopSignal)])
}

function noQuorum(cause: Error): Error {
  if (cause instanceof CipherlogError && cause.details['because'] === 'no-witnesses') return cause
  const message =
    'There is no quorum yet: start the other replicas, and see in `cipherlog cluster status` which do not answer.'
  return new CipherlogError('ERR_UNAVAILABLE', message, { cause })
}

export function aborted(signal: AbortSignal): Promise<undefined> {
  return new Promise((resolve) => {
    if (signal.aborted) resolve(undefined)
    else signal.addEventListener('abort', () => resolve(undefined), { once: true })
  })
}

/**
 * Rejects unless the cluster can commit. Without a passphrase the nodes still run, and the first `up` with a
 * passphrase registers the client.
 */
export async function registerIfNew(context: Context): Promise<void> {
  const { client } = await readProfile(context.directory)
  const [{ registerOwnClient }, { Operator }] = await Promise.all([
    import('@cipherlog/cluster/register'),
    import('@cipherlog/operator'),
  ])
  if ((await isKnown(context, client)) && !hasNewZones(context.directory)) return
  try {
    await context.passphrase()
  } catch (error) {
    if (!(error instanceof CipherlogError) || error.code !== 'ERR_PASSPHRASE') throw error
    context.output.note(`Your client is not on the log yet, because the keyring could not be opened. ${error.message}`)
    return
  }
  const isNew = await withLog(context, async (log) => {
    const isAdded = await registerOwnClient(log)
    await setNewZones(context.directory, new Operator(log))
    return isAdded
  })
  if (isNew) context.output.note(`Registered your client ${toHex(client)} for all operations.`)
}

async function isKnown(context: Context, client: Uint8Array): Promise<boolean> {
  const look = async ({ replicas, view: { current } }: Cipherlog) => {
    // Published data may be old, but a leader has a quorum now.
    await replicas.read(async (replica) => {
      const { role, leaderId } = await replica.status()
      if (role !== 'leader') throw new NotLeaderError(leaderId)
    })
    return {
      known: current.registry.client(client) !== undefined,
      waits: current.laterEvents.cosignerSet !== undefined,
    }
  }
  try {
    return (await withAnonymousClient(context, look, { readMsMax: attemptMsMax })).known
  } catch (error) {
    if (errorCode(error) !== 'ERR_KEY_UNPROVEN') throw error
    // There may be no new checkpoint until a new cosigner signs. The command that starts this cosigner needs the nodes
    // running.
    const { known, waits } = await withAnonymousClient(context, look, bestEffort)
    if (!known || !waits) throw error
    context.output.note(
      'Nothing new is published: the last change of cosigners waits for signatures. Repeat the `cluster` command that began it.',
    )
    return true
  }
}
