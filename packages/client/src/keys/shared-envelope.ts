/**
 * Finds an envelope that another connection of this client has put on a log (docs/reference/protocol.md "Envelopes").
 *
 * Invariant: anybody can wrap a key of their choice for the readers. So an envelope counts only if the client's current signing
 * key has signed its command, and a checkpoint proves that this log has applied it. A former key may have been stolen.
 */
import type { EnvelopeQuery } from '@cipherlog/api'
import { decode, encode, equalBytes } from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { verifyLabelled } from '@cipherlog/crypto/signature'
import { keyEnvelope, signedCommandBundle, verdicts, type CommandHead } from '@cipherlog/format'
import { LeafVerifier } from '../trust/leaf-verifier.ts'
import type { OpenLog } from '../trust/logs.ts'
import { signedBundleBytesMax } from '../trust/stored-command.ts'
import { envelopeAddedBy } from './added-envelope.ts'
import { envelopeIdOf } from './envelope-fetcher.ts'

/** @returns the id of the envelope; undefined if the replica names none that counts. */
export function findOwnEnvelope(
  { view, replicas }: OpenLog,
  namespace: string,
  query: EnvelopeQuery,
): Promise<Uint8Array | undefined> {
  return replicas.read(async (connection) => {
    const leaf = await connection.findEnvelope(query)
    if (leaf === undefined) return undefined
    const { record, signed } = await connection.leaf(leaf, undefined, { commands: [] })
    const claimed = { generation: view.generation, leaf, record, signed, proof: undefined }
    const proven = await new LeafVerifier({ view, random: replicas.random }).verify(connection, namespace, claimed)
    if (proven?.checkpoint.origin !== view.trusted.origin) return undefined
    const [bundle, signature] = decode(signedCommandBundle, signed, signedBundleBytesMax)
    const { publicKey } = view.current.registry.client(query.client)!
    if (!verifyLabelled(publicKey, labels.bundle, bundle, signature)) return undefined
    const command = proven.record.verdicts!.findLastIndex(
      (verdict, i) => verdict === verdicts.applied && addsEnvelope(proven.heads.get(i)!, query),
    )
    return command === -1 ? undefined : envelopeIdOf(proven.heads.get(command)!.args!)
  })
}

function addsEnvelope(head: CommandHead, query: EnvelopeQuery): boolean {
  const added = envelopeAddedBy(head)
  if (added === undefined) return false
  return equalBytes(head.args!, encode(keyEnvelope, { ...query, cluster: added.cluster, commit: added.commit }))
}
