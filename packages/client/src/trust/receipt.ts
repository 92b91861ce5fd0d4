/** Receipts: from a replica's claim to a proof that stays valid (docs/reference/protocol.md "Receipts"). */
import { CipherlogError, decode, equalBytes, VerificationError } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import {
  group0,
  groupReceipt,
  leafRecord as leafRecordCodec,
  leafRecordBytesMax,
  parsePosition,
  receipt as receiptCodec,
  type CommandBundle,
  type TrustPolicy,
  type Verdict,
} from '@cipherlog/format'
import { parseTlogProof } from '@cipherlog/merkle/verify'
import { openReceipt, receiptBytesMax, type VerifiedReceipt } from '@cipherlog/registry'
import { checkOptions } from '@cipherlog/value/arguments'
import type { CommandOutcome } from '../write/bundler.ts'
import { callOptionKinds, type CallOptions } from '../model/deadline.ts'
import { anotherCommand } from '../model/errors.ts'
import { readWithDeadline } from '../transport/read-retries.ts'
import { publishingMs, type Replicas } from '../transport/replicas.ts'
import type { OpenLog } from './logs.ts'
import { locate } from './positions.ts'
import type { Connection } from '../transport/connection.ts'
import { awaitProof, awaitSigned, openBundle, verifyRecord } from './stored-command.ts'

/**
 * A receipt that can be stored. `verifyReceipt({ receipt: bytes, trustPolicy, bundle, command })`
 * verifies it offline at any later time.
 */
export interface Receipt extends VerifiedReceipt {
  /** The encoded receipt (docs/reference/formats/receipt.md). */
  readonly bytes: Uint8Array
  /** The signed bundle with the command. */
  readonly bundle: Uint8Array
  readonly verdict: Verdict
}

export interface ReceiptOptions extends CallOptions {
  /**
   * Also waits until the replica has written the command to the public files of its trail, which takes up to a second
   * longer. Use it before you copy those files yourself. Default: only for an erasure.
   */
  readonly published?: boolean | undefined
}

export interface ReceiptContext extends OpenLog {
  readonly trustPolicy: TrustPolicy
}

/** Time for which one replica waits for the quorum. Then other replicas are asked. */
const waitMs = 10_000

/** The receipt of a leaf, which serves all of its commands. */
interface LeafReceipt {
  readonly bytes: Uint8Array
  readonly of: (command: number) => VerifiedReceipt
}

/** Pending receipts by signed bundle. The callers of one bundle get their answers together, and mostly ask together. */
const pending = {
  signed: new WeakMap<Uint8Array, Promise<LeafReceipt>>(),
  published: new WeakMap<Uint8Array, Promise<LeafReceipt>>(),
}

/** The `receipt` method of a result or an entry. */
export async function receiptWithin(
  replicas: Replicas,
  options: ReceiptOptions,
  fetch: () => Promise<Receipt>,
): Promise<Receipt> {
  checkOptions('receipt', options, { ...callOptionKinds, published: ['boolean'] })
  return readWithDeadline(replicas, options, fetch)
}

/**
 * Waits for the checkpoint that covers a command and verifies its receipt. It checks inclusion, quorum and bundle, the
 * position and verdict that the replica had signed, and that the tree extends all earlier checkpoints.
 * @param generation - the generation of the command's log; default: the newest.
 * @throws VerificationError `ERR_VERIFY_ANSWER` if the log contradicts the replica's answer, with both as evidence.
 */
export async function fetchReceipt(
  context: ReceiptContext,
  outcome: CommandOutcome,
  generation: number = outcome.log.generation,
  published = false,
): Promise<Receipt> {
  const { command, verdict, signed } = outcome
  const underWay = published ? pending.published : pending.signed
  let fetched = underWay.get(signed)
  if (fetched === undefined) {
    fetched = fetchLeaf(context, outcome, generation, published).finally(() => underWay.delete(signed))
    underWay.set(signed, fetched)
  }
  const { bytes, of } = await fetched
  const verified = of(command)
  if (verified.verdict !== verdict) throw contradiction(verified, bytes, outcome)
  return { ...verified, verdict, bytes, bundle: signed }
}

async function fetchLeaf(
  { view: known, trustPolicy }: ReceiptContext,
  outcome: CommandOutcome,
  generation: number,
  published: boolean,
): Promise<LeafReceipt> {
  const { leaf, signed: bundle } = outcome
  // The handle that wrote the command may be closed.
  const own = await known.logs.of(outcome.log)
  // A group proves the leaves that it has inherited from the root log under a checkpoint that no witness has signed.
  const isOfRoot =
    trustPolicy.witnessesRequired > 0 && own.view.lineage.originOf(generation) === known.logs.root.view.trusted.origin
  const { replicas, view } = isOfRoot ? known.logs.root : own
  return replicas.read(
    async (connection) => {
      const ended = generation !== view.generation
      const { receipt: bytes, extension } =
        ended || published
          ? { receipt: await connection.receipt(leaf, waitMs, ...(ended ? [generation] : [])), extension: undefined }
          : await awaitSigned(connection, view, leaf, waitMs, false)
      const { policy, policyChain } = view.current
      const of = openReceipt({ receipt: bytes, trustPolicy, bundle }, (chain) =>
        policyChain && equalBytes(chain, policyChain) ? policy : undefined,
      )
      const verified = of()
      // The receipt is for another leaf. The next replica may have the right one.
      if (verified.leafIndex !== leaf || (ended && view.logAt(verified.checkpoint.origin)?.generation !== generation)) {
        throw contradiction(verified, bytes, outcome)
      }
      const { checkpoint } = parseTlogProof(tlogProofOf(verified.leafRecord, bytes))
      await (ended ? view.open(connection, checkpoint) : view.accept(connection, checkpoint, extension))
      return { bytes, of }
    },
    { worksMs: publishingMs },
  )
}

/**
 * Proves that the log has a bundle with the verdicts that a replica has answered. Unlike a receipt, the proof rests on the
 * client's trusted state, so it needs no attestation of the root log.
 * @throws VerificationError `ERR_VERIFY_ANSWER`
 */
export async function proveOutcomes({ view: known }: OpenLog, outcomes: readonly CommandOutcome[]): Promise<void> {
  const [{ log, leaf, signed, signedAnswer }] = outcomes as [CommandOutcome]
  const { replicas, view } = await known.logs.of(log)
  const prove = async (connection: Connection): Promise<void> => {
    const { record, proof, extension } = await awaitProof(connection, view, leaf)
    verifyRecord(await view.accept(connection, proof.checkpoint, extension), leaf, record, proof.hashes)
    const { digest, verdicts } = decode(leafRecordCodec, record, leafRecordBytesMax)
    if (equalBytes(digest, sha256(signed)) && outcomes.every((each) => verdicts?.[each.command] === each.verdict))
      return
    throw new VerificationError(
      'ERR_VERIFY_ANSWER',
      `The log has a different result at leaf ${leaf} than a replica signed; keep the answer as evidence.`,
      { details: { answer: signedAnswer, record, checkpoint: proof.checkpoint } },
    )
  }
  return replicas.read(prove, { worksMs: publishingMs })
}

/** A proven command, with the bundle that its client has signed. */
export interface CommandWithReceipt {
  readonly receipt: Receipt
  readonly bundle: CommandBundle
  readonly command: number
}

/**
 * Fetches and verifies the command at a position of any log of the cluster, whatever its verdict is.
 * @throws RangeError if the text is not the position of a command; CipherlogError `ERR_NOT_FOUND`; as {@link locate}.
 */
export async function commandAt(
  { view: { logs }, trustPolicy }: Omit<ReceiptContext, 'replicas'>,
  position: string,
): Promise<CommandWithReceipt> {
  const { origin, leaf, command } = parsePosition(position)
  if (command === undefined)
    throw new RangeError(`${position} names a whole leaf; add the command, as in ${position}.0`)
  const log = await logs.require(origin)
  return logs.readingSuccessorOf(log, async ({ view, replicas }) => {
    const { generation } = await locate(view.lineage, position)
    return replicas.read(
      async (connection) => {
        const stored = await connection.leaf(leaf, generation, { commands: [] })
        const bundle = (await openBundle(view, stored, log))?.bundle
        if (bundle?.heads[command] === undefined) {
          throw new CipherlogError('ERR_NOT_FOUND', `There is no command at ${position}; check the position.`)
        }
        const bytes = await connection.receipt(leaf, waitMs, generation)
        const verified = openReceipt({ receipt: bytes, trustPolicy, bundle: stored.signed })(command)
        if (verified.position !== position) throw anotherCommand()
        const { checkpoint } = parseTlogProof(tlogProofOf(verified.leafRecord, bytes))
        await view.open(connection, checkpoint)
        return { receipt: { ...verified, verdict: verified.verdict!, bytes, bundle: stored.signed }, bundle, command }
      },
      { worksMs: publishingMs },
    )
  })
}

function tlogProofOf({ group }: VerifiedReceipt['leafRecord'], receipt: Uint8Array): string {
  return equalBytes(group, group0)
    ? decode(receiptCodec, receipt, receiptBytesMax).tlogProof
    : decode(groupReceipt, receipt, receiptBytesMax).tlogProof
}

function contradiction({ position }: VerifiedReceipt, receipt: Uint8Array, { signedAnswer }: CommandOutcome) {
  return new VerificationError(
    'ERR_VERIFY_ANSWER',
    `The log has the command at ${position} with a different result than a replica signed; keep the answer and the receipt as evidence.`,
    { details: { answer: signedAnswer, receipt } },
  )
}
