/** Finds the replicas that still run at a directory's endpoints. After a restore they would acknowledge writes that are lost. */
import { nodeDial } from '@cipherlog/client/dial'
import { tlsOf, type Profile } from '@cipherlog/client/profile'
import { readTrustPolicy } from '@cipherlog/common/files'
import { systemClock, toHex } from '@cipherlog/core'

/** A lost host may drop packets without an answer. */
const answerMsMax = 5_000

/** The endpoints that claim to serve this cluster. No key is checked, because a false claim can only make the operator look. */
export async function findAnswering(profile: Profile): Promise<string[]> {
  const cluster = toHex((await readTrustPolicy(profile.trustPolicyFile)).cluster)
  const dial = nodeDial(await tlsOf(profile))
  const connections = profile.endpoints.map((endpoint) => dial(endpoint, () => undefined))
  // Closing a connection ends its call.
  const closeAll = (): void => connections.forEach((connection) => connection.close())
  const cancel = systemClock.after(answerMsMax, closeAll)
  const answers = await Promise.allSettled(connections.map((connection) => connection.status()))
  cancel()
  closeAll()
  return answers.flatMap((answer, i) =>
    answer.status === 'fulfilled' && answer.value.cluster === cluster ? profile.endpoints[i]! : [],
  )
}
