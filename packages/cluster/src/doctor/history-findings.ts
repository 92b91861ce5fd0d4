/** Reports a log that no longer has what the client of this directory has verified, as after a disk was set back to a snapshot. */
import { Cipherlog, fileMemory } from '@cipherlog/client'
import { tlsOf, type Profile } from '@cipherlog/client/profile'
import { readTrustPolicy } from '@cipherlog/common/files'
import { CipherlogError, toHex } from '@cipherlog/core'
import { dialOf } from '../connect.ts'
import type { Finding } from './finding.ts'

/** A log that was set back is shorter than the verified one at first, and differs from it once it has grown again. */
const contradictions: ReadonlySet<string> = new Set([
  'ERR_POLICY_ROLLED_BACK',
  'ERR_VERIFY_CONSISTENCY',
  'ERR_VERIFY_SPLIT_VIEW',
])

/** Connects without a key, and with the memory of the directory's client. Throws as `Cipherlog.connect`. */
export async function connectWithMemory(profile: Profile): Promise<Cipherlog> {
  const dial = await dialOf(profile)
  return Cipherlog.connect({
    endpoints: profile.endpoints,
    trustPolicy: await readTrustPolicy(profile.trustPolicyFile),
    // Another command may be writing the file, so this one only reads it.
    memory: { ...fileMemory(profile.memoryFile), save: () => Promise.resolve() },
    readMsMax: 10_000,
    ...(dial === undefined ? { tls: await tlsOf(profile) } : { dial }),
  })
}

/** The finding for an error of connecting; undefined if the error has another cause. */
export function judgeHistory(error: CipherlogError): Finding | undefined {
  return contradictions.has(error.code) ? rolledBack('the log', error) : undefined
}

/** Opens each group, which compares its newest checkpoint with the remembered one. */
export async function judgeGroupHistories({ view: { logs } }: Cipherlog): Promise<Finding[]> {
  const judged = (await logs.servingGroups()).map(async (entry) => {
    try {
      await logs.of(entry)
      return []
    } catch (error) {
      if (!(error instanceof CipherlogError)) throw error
      // A client cannot tell a group that was set back from one whose answering replicas all lag.
      const lacksHistory = contradictions.has(error.code) || error.code === 'ERR_REPLICA_BEHIND'
      // The nodes themselves report a group that does not answer.
      return lacksHistory ? [rolledBack(`group ${toHex(entry.group).slice(0, 8)}`, error)] : []
    }
  })
  return (await Promise.all(judged)).flat()
}

function rolledBack(subject: string, { code, details }: CipherlogError): Finding {
  const notes = ['knownNote', 'note', 'smaller', 'larger'].map((name) => details[name])
  return {
    code: 'log-rolled-back',
    severity: 'critical',
    subject,
    says: `${subject} lacks writes that the client of this directory has verified (${code}), as after a disk was set back to a snapshot`,
    action:
      'start every node that is down. If this finding stays, stop the writers, keep me.memory and all backups, and `cipherlog restore` the newest backup or disk from before the rollback. To accept the loss instead, move me.memory away',
    evidence: notes.filter((note): note is string => typeof note === 'string' && note !== ''),
  }
}
