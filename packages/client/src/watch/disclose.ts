/**
 * Makes disclosures (docs/reference/protocol.md "Disclosures").
 *
 * Invariant: the ciphertext comes from the log that serves the command's key now. Only that log knows every erasure of it.
 */
import { CipherlogError, encode, invariant, PolicyError } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { splitSentBodies, verdicts, type CommandHead, type TrustPolicy } from '@cipherlog/format'
import { disclosure as disclosureCodec, keyChangesMax, type ClientKeyProof } from '@cipherlog/format/disclosure'
import { hasRule, notApplied, routingKeyOf } from '@cipherlog/registry'
import { proveKeyOfBundle } from '@cipherlog/registry/client-key-proof'
import { disclosableOperation, notDisclosable, verifyDisclosure } from '@cipherlog/verify/disclosure/verify-disclosure'
import type { Reader } from '../read/reader.ts'
import { BehindError } from '../transport/replicas.ts'
import type { OpenLog } from '../trust/logs.ts'
import { locate } from '../trust/positions.ts'
import { commandAt, type CommandWithReceipt } from '../trust/receipt.ts'
import type { RegistryView } from '../trust/registry-view.ts'
import { bodyOf } from '../trust/stored-command.ts'

interface DiscloseContext {
  readonly view: RegistryView
  readonly reader: Reader
  readonly trustPolicy: TrustPolicy
  /** The id of this client; undefined if it reads anonymously. */
  readonly self: Uint8Array | undefined
}

/** The verified disclosure of the command at a position. */
export async function disclose(context: DiscloseContext, position: string): Promise<Uint8Array> {
  const { view, reader, trustPolicy } = context
  const found = await commandAt(context, position)
  const { receipt, bundle, command } = found
  const head = bundle.heads[command]!
  if (receipt.verdict !== verdicts.applied) throw notDisclosable(position, notApplied(receipt.verdict))
  disclosableOperation(position, head)
  const namespace = await view.find(({ registry }) => registry.namespace(head.namespace))
  if (hasRule(namespace)) throw notDisclosable(position, 'belongs to a namespace with a circuit')
  if (namespace?.application !== undefined) throw notDisclosable(position, "belongs to an application's state machine")
  const writerKey = writerKeyOf(view, found)

  const disclosure = await view.logs.reading(
    () => routingKeyOf(head.namespace, head.key),
    async (log) => {
      const ciphertext = await ciphertextOf(log, found)
      if (ciphertext === undefined) throw await whyWithheld(context, position, head)
      const messageKey = await reader.of(log).messageKey(bundle.client, head, ciphertext)
      const proof = { receipt: receipt.bytes, receiptSha256: sha256(receipt.bytes), bundle: receipt.bundle, command }
      return encode(disclosureCodec, { version: 2, ...proof, ciphertext, messageKey, writerKey })
    },
  )
  verifyDisclosure({ disclosure, trustPolicy, trustWriter: true })
  return disclosure
}

function writerKeyOf(view: RegistryView, { receipt: { bundle, position } }: CommandWithReceipt): ClientKeyProof {
  const proof = proveKeyOfBundle(view.current.registry, bundle)
  invariant(proof !== undefined, 'the signature of a proven command was verified with the registry')
  if (proof.keyChanges.length <= keyChangesMax) return proof
  const message = `The writer of ${position} had changed its key more than ${keyChangesMax} times, which no disclosure can prove. A receipt still proves the command.`
  throw new CipherlogError('ERR_NOT_DISCLOSABLE', message, { details: { position } })
}

/** Undefined if the replica withholds it. A range of leaves is requested, because the SDK signs such a request if it must. */
async function ciphertextOf(
  { view, replicas }: OpenLog,
  { receipt, bundle: { heads }, command }: CommandWithReceipt,
): Promise<Uint8Array | undefined> {
  const { generation, leaf } = await locate(view.lineage, receipt.position)
  const { namespace, ciphertext } = heads[command]!
  const query = { fromLeaf: leaf, lastLeaf: leaf, namespace, generation, bodies: { commands: [command] } }
  const over = new AbortController()
  try {
    return await replicas.read(async (connection) => {
      for await (const found of connection.readLeaves(query, over.signal)) {
        if (found.leaf !== leaf) continue
        if (found.withheld?.includes(command) === true) return undefined
        return bodyOf(splitSentBodies(heads, found)[command]!.ciphertext, ciphertext!.sha256)
      }
      throw new BehindError(`The replica does not have leaf ${leaf} yet.`)
    })
  } finally {
    over.abort()
  }
}

/** A replica does not say why it withholds a body. From a client that may read, it withholds only what is gone. */
async function whyWithheld(
  { view, self }: DiscloseContext,
  position: string,
  { namespace }: CommandHead,
): Promise<CipherlogError> {
  const { registry, batchRecord } = await view.refresh()
  const now = Math.max(batchRecord.logTime, view.logs.root.replicas.clock.now())
  if (registry.mayRead(self, namespace, now)) {
    const message = `The content at ${position} was erased, or is past the retention of ${namespace}, so it cannot be disclosed. A receipt still proves the command.`
    return new CipherlogError('ERR_ERASED', message, { details: { position } })
  }
  const message = `Only a client with a grant for the operation read in ${namespace} can disclose ${position}; ask an operator.`
  return new PolicyError('ERR_POLICY_READ', message, { details: { reason: self === undefined ? 'unsigned' : 'grant' } })
}
