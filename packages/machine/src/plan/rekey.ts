/**
 * The operation `rekey` of namespaces with sums (docs/reference/protocol.md "Rekey"): sums move to the key version of
 * the command's head, and no server can open them. For amounts a proof shows that they stay the same. For vectors two
 * readers attest it.
 *
 * A sum is moved as its reader saw it. If contributions have come since, the slice stays, and the reader moves it
 * later. So a command can move some of its sums and leave others.
 */
import { concatBytes, decode, DecodeError, encode, equalBytes, VerificationError } from '@cipherlog/core'
import { inspectKeySwitch, type BfvSuiteNumber } from '@cipherlog/crypto/evaluate/bfv'
import { decodeElgamalPoint, rekeyProofBytes, shiftElgamal } from '@cipherlog/crypto/evaluate/elgamal'
import { labelledHash, labels, sha256 } from '@cipherlog/crypto/hash'
import { verifyLabelled } from '@cipherlog/crypto/signature'
import {
  contextBytes,
  suites,
  verdicts,
  type CommandBodies,
  type CommandBundle,
  type CommandHead,
  type SealedCellName,
  type Suite,
  type Verdict,
} from '@cipherlog/format'
import {
  attestations,
  keySwitchClaim,
  movedSums,
  movedVectors,
  movedVectorsClaim,
  type MovedVectors,
} from '@cipherlog/format/rekey'
import { rekeyCheck, type ProofCheck } from '@cipherlog/proof'
import { rekeySince, type Registry } from '@cipherlog/registry'
import { renameCell } from '../cells/cell-names.ts'
import type { Cells, MovedSlice } from '../cells/cells.ts'
import { hasExactly } from '../state/head-parts.ts'
import type { Transaction } from '../state/state.ts'

const operation = 'rekey'
/** About 1 ms for each amount, which has 150 to 400 bytes. */
const costMsPerByte = 0.005
/** Reading a key-switching key, and its gate. The sums move in another thread. */
const vectorsCostMs = 10

/** Whether the command is this operation, and not one of an application's own machine. */
export function isRekey(registry: Pick<Registry, 'rulesVersion' | 'namespace'>, head: CommandHead): boolean {
  if (head.op !== operation || registry.rulesVersion < rekeySince) return false
  const namespace = registry.namespace(head.namespace)
  if (namespace === undefined || namespace.poll !== undefined) return false
  return namespace.application === undefined && namespace.suite !== suites.hpkeXwing
}

/**
 * Whether the head has the right parts. Its key is that of the first sum, so that the command reaches the right log.
 */
export function acceptsRekey(head: CommandHead): boolean {
  if (!hasExactly(head, ['key', 'ciphertext', 'proof'])) return false
  return head.suite !== suites.elgamalBjj || head.proof!.bytes === rekeyProofBytes
}

export function rekeyCostMs({ suite, ciphertext }: CommandHead): number {
  return suite === suites.elgamalBjj ? ciphertext!.bytes * costMsPerByte : vectorsCostMs
}

/**
 * Checks the form of the moved sums and, for vectors, the readers' attestations.
 * @throws DecodeError; VerificationError `ERR_GATE_*`, `ERR_REKEY_ATTESTED`
 */
export function checkRekey(registry: Registry, head: CommandHead, { ciphertext, proof }: CommandBodies): void {
  const isAmount = head.suite === suites.elgamalBjj
  const moved = isAmount ? decode(movedSums, ciphertext!) : decode(movedVectors, ciphertext!)
  if (moved.from >= head.keyEpoch) {
    const message = `Version ${head.keyEpoch} is not newer than version ${moved.from}; sums move to a newer one only.`
    throw new DecodeError('ERR_DECODE_VALUE', message)
  }
  if ('keySwitch' in moved) {
    inspectKeySwitch(head.suite as BfvSuiteNumber, moved.keySwitch)
    checkAttested(registry, head, { ...moved, digest: sha256(ciphertext!), proof: proof! })
  } else {
    for (const { c1, shift } of moved.sums) for (const point of [c1, shift]) decodeElgamalPoint(point)
  }
}

/**
 * One reader has made the key-switching key, and another one has compared the sums: one alone could change them.
 * @throws DecodeError; VerificationError `ERR_REKEY_ATTESTED`
 */
function checkAttested(
  registry: Registry,
  { namespace, keyset, keyEpoch }: CommandHead,
  moved: Pick<MovedVectors, 'from' | 'keySwitch'> & { readonly digest: Uint8Array; readonly proof: Uint8Array },
): void {
  const { cluster } = registry
  const entry = registry.keyset(keyset)
  const readers = entry?.current.keyEpoch === keyEpoch ? entry.readers : undefined
  const [maker, second] = decode(attestations, moved.proof)
  const hasSigned = ([index, signature]: typeof maker & {}, claim: Uint8Array): boolean => {
    const reader = readers?.get(index)
    return reader !== undefined && verifyLabelled(reader.signingKey, labels.statement, claim, signature)
  }
  const ofMaker = encode(keySwitchClaim, [cluster, keyset, moved.from, keyEpoch, sha256(moved.keySwitch)])
  const ofSecond = encode(movedVectorsClaim, [cluster, namespace, keyset, keyEpoch, moved.digest])
  if (maker![0] !== second![0] && hasSigned(maker!, ofMaker) && hasSigned(second!, ofSecond)) return
  throw new VerificationError(
    'ERR_REKEY_ATTESTED',
    'The sums must be compared by a reader who did not make the key-switching key; have a second reader move them.',
  )
}

/** The proof that the shifts of amounts lead from the one key to the other. Undefined if a version does not exist. */
export function proofOfRekey(
  registry: Registry,
  { cluster, client }: Pick<CommandBundle, 'cluster' | 'client'>,
  head: CommandHead,
  { ciphertext, proof }: CommandBodies,
): ProofCheck | undefined {
  if (ciphertext === undefined || proof === undefined) return undefined
  const { from, sums } = decode(movedSums, ciphertext)
  const versions = registry.keyset(head.keyset)?.versions
  const keys = [from, head.keyEpoch].flatMap((epoch) => versions?.get(epoch)?.version.publicKey ?? [])
  if (keys.length !== 2) return undefined
  return rekeyCheck({
    keys: concatBytes(...keys),
    context: labelledHash(labels.context, contextBytes(cluster, client, head)),
    shifts: concatBytes(...sums.flatMap(({ c1, shift }) => [c1, shift])),
    proof,
  })
}

/** Moves the sums that are still as the command names them. `changed` if there is none. */
export function applyRekey(
  {
    cells,
    state,
    maxCount,
  }: { readonly cells: Cells; readonly state: Transaction; readonly maxCount?: number | undefined },
  position: { readonly client: Uint8Array; readonly leaf: number; readonly command: number },
  { namespace, keyEpoch: to, suite }: CommandHead,
  { ciphertext }: CommandBodies,
): Verdict {
  const isAmount = suite === suites.elgamalBjj
  const { from, sums } = isAmount ? movedAmounts(ciphertext!) : movedByKeySwitch(cells, suite as Suite, ciphertext!)
  let verdict: Verdict = verdicts.changed
  for (const { key, moved, name } of sums) {
    if (
      !cells.rekey({ ...position, namespace, suite: suite as Suite }, { from, to }, { key, moved, countMax: maxCount })
    )
      continue
    verdict = verdicts.applied
    if (name !== undefined) renameCell(state, { namespace, key }, { client: position.client, sealed: name, from })
  }
  return verdict
}

interface Moved {
  readonly from: number
  readonly sums: readonly (Pick<MovedSlice, 'key' | 'moved'> & { readonly name?: SealedCellName | undefined })[]
}

function movedAmounts(ciphertext: Uint8Array): Moved {
  const { from, sums } = decode(movedSums, ciphertext)
  const movedBy =
    ({ c1, shift }: (typeof sums)[number]) =>
    (sum: Uint8Array) =>
      equalBytes(sum.subarray(0, c1.length), c1) ? shiftElgamal(sum, shift) : undefined
  return { from, sums: sums.map((each) => ({ ...each, moved: movedBy(each) })) }
}

function movedByKeySwitch(cells: Cells, suite: Suite, ciphertext: Uint8Array): Moved {
  const { from, keySwitch, sums } = decode(movedVectors, ciphertext)
  const switched = cells.switchingKey(suite, keySwitch)
  const movedIf = (digest: Uint8Array) => (sum: Uint8Array) =>
    equalBytes(sha256(sum), digest) ? switched(sum) : undefined
  return { from, sums: sums.map(({ key, sum, name }) => ({ key, name, moved: movedIf(sum) })) }
}
