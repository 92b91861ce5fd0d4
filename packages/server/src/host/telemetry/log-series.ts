/** Series of the root log that are read whenever Prometheus asks. */
import { Gauge, type Registry } from 'prom-client'
import { type GroupMember } from '../../pipeline/group-member.ts'

export function observeLog(registry: Registry, member: Pick<GroupMember, 'replica' | 'replicator'>): void {
  const gauge = (name: string, help: string, read: () => number) =>
    new Gauge({
      name,
      help,
      registers: [registry],
      collect() {
        this.set(read())
      },
    })
  gauge('cipherlog_term', 'Raft term. It grows with each election.', () => member.replicator.status().term)
  gauge(
    'cipherlog_checkpoint_time_seconds',
    'Unix time at which a quorum had signed the newest published checkpoint. It is renewed every 20 s, and clients accept it for 60 s.',
    () => member.replica.checkpointTimeSeconds,
  )
  new Gauge({
    name: 'cipherlog_peer_match_index',
    help: 'On the leader: newest log entry that a peer is known to have stored. What is committed beyond it is missing there.',
    labelNames: ['peer'],
    registers: [registry],
    collect() {
      this.reset()
      for (const [peer, { matchIndex }] of Object.entries(member.replicator.status().members)) {
        this.set({ peer }, matchIndex)
      }
    },
  })
}
