/** Disclosures (docs/reference/protocol.md "Disclosures"). */
import { decode, encodeArray } from './cbor.ts'
import * as format from './formats.ts'
import { PolicyChain, type Stage, verifyEvent } from './policy-chain.ts'
import { type Check, checksOf, hasSigned, hex, sha256 } from './primitives.ts'
import { openReceipt, verifyReceipt, versionOf } from './receipt.ts'
import { openValue } from './value.ts'

const check: Check = checksOf('disclosures')

export interface DisclosureOptions {
  readonly trustWriter?: boolean
  readonly requireSignature?: boolean
  /** The public key that must have signed the record. */
  readonly writerKey?: Buffer
  /** A newer policy chain, with which the file must agree. */
  readonly policyChain?: Buffer
}

type Change = Pick<Stage, 'digest' | 'operators'>

export const beginsWith = (all: readonly Change[], first: readonly Change[]): boolean =>
  first.every(({ digest }, at) => all[at]?.digest.equals(digest))

export function verifyDisclosure(file: Buffer, trustPolicy: Buffer, options: DisclosureOptions = {}) {
  const signed = versionOf(file) === 2 ? decode(format.disclosureV2, file) : undefined
  const disclosure = signed ?? decode(format.disclosure, file)
  check(signed || !options.requireSignature, "A file of version 1 does not prove the writer's signature.")
  const newer = options.policyChain && new PolicyChain(options.policyChain, trustPolicy)
  const { position, leaf, rescued, chain } = openUnder(newer, disclosure.receipt, trustPolicy).receipt
  const [{ cluster }, { logTime }] = [chain.trust, leaf]
  const { client, verdicts, heads } = openBundle(leaf, disclosure.bundle)
  check(verdicts[disclosure.command] === format.applied, 'The command was not applied.')
  const head = heads[disclosure.command]!
  const { namespace, op } = head
  check(
    ['put', 'delete', 'append'].includes(op) && head.suite === format.hpkeXwing && head.envelope && !head.circuit,
    'The command has no record.',
  )
  const writer = signed && verifyWriterKey(chain, client, signed.writerKey, newer)
  if (writer) verifyBundleSignature(disclosure.bundle, cluster, client, writer.key)
  check(!options.writerKey || writer?.key.equals(options.writerKey), 'The demanded key has not signed the record.')
  const changes = new Map(
    [...chain.operatorChanges, ...(writer?.changes ?? [])].map((each) => [hex(each.digest), each]),
  )
  const content = openValue({ cluster, client, head }, disclosure, options.trustWriter)
  check(sha256(disclosure.receipt).equals(disclosure.receiptSha256), 'The receipt does not match its checksum.')
  const args = head.args && decode(format.commandArguments, head.args)
  check(!args || Object.keys(args).length > 0, 'The arguments are empty.')
  const expiry = args?.expiry
  return {
    position: `${position}.${disclosure.command}`,
    logTime,
    client,
    namespace,
    op,
    ...content,
    value: op === 'delete' ? undefined : content.value,
    partitionId: op === 'append' ? head.key : undefined,
    expiresAt: expiry?.after ? Math.min(logTime + expiry.after.ms, format.timeMax) : expiry?.at?.time,
    binding: head.valueFormat === 2 ? 'committed' : 'writer',
    restsOn: signed ? 'signature' : 'quorum',
    writer: { label: writer?.label },
    writerKey: writer?.key,
    restores: chain.starts.map(({ generation, startedAt }) => ({ generation, startedAt })),
    operatorChanges: [...changes.values()].map(({ operators }) => ({ event: operators.version, ...operators.quorum })),
    rescued,
  }
}

/** Opens a receipt under a newer policy chain, if the user has one. */
export function openUnder(newer: PolicyChain | undefined, receipt: Buffer, trustPolicy: Buffer) {
  const opened = openReceipt(receipt, trustPolicy, (own) => {
    check(!newer || beginsWith(newer.stages, own.stages), 'The newer policy chain lacks a link of the file.')
    return newer ?? own
  })
  // The file must also hold alone, or it could rest on a restore that it does not show.
  if (newer) verifyReceipt(receipt, trustPolicy)
  return opened
}

export function openBundle({ kind, client, digest, verdicts }: format.LeafRecord, signed: Buffer) {
  check(kind === format.kinds.commandBundle && client, 'The leaf has no commands.')
  check(sha256(signed).equals(digest), 'The leaf names another bundle.')
  const { heads } = decode(format.commandBundle, decode(format.signedCommandBundle, signed)[0])
  check(verdicts?.length === heads.length, 'The leaf does not have one verdict for each command.')
  return { client, verdicts, heads }
}

export function verifyBundleSignature(signed: Buffer, cluster: Buffer, client: Buffer, key: Buffer): void {
  const [bytes, signature] = decode(format.signedCommandBundle, signed)
  const bundle = decode(format.commandBundle, bytes)
  check(bundle.cluster.equals(cluster) && bundle.client.equals(client), 'The bundle names another cluster or client.')
  check(hasSigned(key, 'bundle', bytes, signature), 'The writer has not signed the bundle.')
}

export function verifyWriterKey(
  { trust: { cluster }, stages }: PolicyChain,
  client: Buffer,
  proof: format.ClientKeyProof,
  newer: PolicyChain | undefined,
): { key: Buffer; label: string | undefined; changes: Change[] } {
  let { operators } = stages[0]!
  const changes: Change[] = []
  for (const signed of proof.operatorChanges) {
    const event = verifyEvent(signed, cluster, operators)
    check(event.operation.setOperators, 'A change of operators sets no operators.')
    operators = event.operators
    changes.push(event)
  }
  const { addClient } = verifyEvent(proof.addClient, cluster, operators).operation
  check(addClient && client.equals(addClient.client), 'The key event does not add the writer.')
  let key = addClient.publicKey
  for (const [next, signature] of proof.keyChanges) {
    check(
      hasSigned(key, 'client-key', encodeArray(cluster, client, next), signature),
      'The writer has not signed its next key.',
    )
    key = next
  }
  check(!newer || beginsWith(newer.operatorChanges, changes), 'The newer policy chain has other operators.')
  return { key, label: addClient.label, changes }
}
