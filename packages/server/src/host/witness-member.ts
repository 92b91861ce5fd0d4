/** Joins the collecting of outside witnesses' signatures to the member of the root log and to its node. */
import { every, toHex } from '@cipherlog/core'
import { noteBytesMax } from '@cipherlog/merkle/verify'
import { Gauge } from 'prom-client'
import { type GroupMember } from '../pipeline/group-member.ts'
import { Witnessing } from '../pipeline/publish/witnessing.ts'
import { type NodeContext } from './node-context.ts'
import { witnessRequests } from './send-to-witness.ts'
import { witnessSettings } from './config/witness-settings.ts'

const tickMs = 50

export interface WitnessMember {
  /** Whether the settings name witnesses. */
  readonly hasWitnesses: () => boolean
  close(): Promise<void>
}

/** @param member - of the root log. That records the checkpoints of groups, so witnesses see these too. */
export function witnessMember(
  context: NodeContext,
  member: GroupMember,
  onFatal: (error: unknown) => void,
): WitnessMember {
  const { clock, logger, keys, metrics, findings } = context
  const self = toHex(keys.peerId)
  const { send, close } = witnessRequests()
  const witnessing = new Witnessing({
    settings: () => witnessSettings(context.config),
    log: () => {
      const { ledger, wholeTrail: trail, replica } = member
      return {
        origin: ledger.origin,
        clusterName: ledger.registry.genesis.name,
        setsFor: (size) => ledger.signers.setsFor(size),
        trail,
        witnessed: replica.witnessedReads.checkpoint,
      }
    },
    leader: () => {
      const { leaderId } = member.replicator.status()
      return leaderId === self ? 'self' : leaderId
    },
    noteOf: async (peer) => {
      const file = await member.trailOf(peer).file('checkpoint.witnessed')
      if (file === undefined || file.size > noteBytesMax) return undefined
      return Buffer.from(await file.read(0, file.size)).toString()
    },
    send,
    clock,
    logger,
    onFatal,
  })
  findings.add(() => witnessing.problems())
  const registers = [metrics.registry]
  new Gauge({
    name: 'cipherlog_witnessed_size',
    help: 'Size of the newest checkpoint that outside witnesses have signed; 0: none has, or there are none.',
    registers,
    collect() {
      this.set(member.replica.witnessedReads.checkpoint.publishedSize)
    },
  })
  const endTicks = every(clock, tickMs, () => witnessing.tick())
  return {
    hasWitnesses: () => (context.config.witnesses ?? []).length > 0,
    close: () => {
      endTicks()
      close()
      return witnessing.stop()
    },
  }
}
