/**
 * Opens a value of a namespace with a rule. The proof is about the commitment in the command's head, and says nothing about
 * the ciphertext. So a reader computes the commitment from what it has opened, and returns no value that differs. The rule
 * holds for each stored key, so the reader also checks that the sealed name has that key.
 */
import { bytesToBigint, decode, equalBytes, errorCode, VerificationError } from '@cipherlog/core'
import { commandArguments, type CommandHead } from '@cipherlog/format'
import { commitmentSaltBytes, commitTo, type Opening } from '@cipherlog/format/own-circuit'
import { decodeContent, type Content } from '@cipherlog/value/content'
import { composed } from '@cipherlog/value/unicode-forms'
import type { Names } from '../keys/names.ts'
import { wrongName } from '../model/value-problems.ts'
import { BehindError } from '../transport/replicas.ts'
import type { LogView } from '../trust/log-view.ts'

/**
 * @param opened - the plaintext of an applied put that names a circuit.
 * @throws VerificationError `ERR_VERIFY_COMMITMENT`, `ERR_VERIFY_NAME`; DecodeError `ERR_DECODE_CONTENT`; CipherlogError
 *   `ERR_KEY_MISSING` without the name key.
 */
export async function openCommitted(
  { view, names }: { readonly view: LogView; readonly names: Names },
  { client, head }: { readonly client: Uint8Array; readonly head: CommandHead },
  opened: Uint8Array,
  onOpening?: (opening: Opening) => void,
): Promise<Content> {
  const { namespace, circuit, key } = head
  const rule = await view.find(({ registry }) => registry.namespace(namespace) && registry.circuit(circuit!)?.rule)
  const transition = head.args && decode(commandArguments, head.args).transition
  // A watch gets verdicts that no checkpoint covers yet, so they may be false, or ahead of the proven registry.
  if (rule === undefined || transition === undefined || key === undefined) {
    throw new BehindError(
      `A replica reports a proven put to ${namespace} that matches no rule in this client's registry; try again.`,
    )
  }
  const content = decodeContent(opened.subarray(commitmentSaltBytes))
  const wrong = (cause?: unknown) =>
    new VerificationError(
      'ERR_VERIFY_COMMITMENT',
      'The sealed value is not the one that was proven; its writer is faulty. Tell an operator, and delete the name to write it again.',
      { cause, details: { client } },
    )
  let opening: Opening
  try {
    opening = commitTo(content.value, rule.fields, bytesToBigint(opened.subarray(0, commitmentSaltBytes)))
  } catch (error) {
    throw errorCode(error) === 'ERR_RULE_BROKEN' ? wrong(error) : error
  }
  if (!equalBytes(opening.commitment, transition.commitment)) throw wrong()
  checkName(names, client, head, content)
  onOpening?.(opening)
  return content
}

/** Opens a command without a proof. Under a rule that is a deletion, whose writer could seal any name and value into it. */
export function openUnproven(names: Names, client: Uint8Array, head: CommandHead, opened: Uint8Array): Content {
  const content = decodeContent(opened)
  checkName(names, client, head, content)
  return { ...content, value: null }
}

function checkName(
  names: Names,
  client: Uint8Array,
  { namespace, key }: CommandHead,
  { name, partition }: Content,
): void {
  // Throws without the name key, whose lack must not look like a fault of the writer.
  if (!names.isOrdered(namespace)) names.nameKey(names.versionsOf(namespace).first)
  // Another Unicode form has another chain, and would look like the same name or partition.
  const isComposed = [name, partition ?? ''].every((text) => text === composed(text))
  if (!isComposed || key === undefined || !names.isKeyOf({ namespace, partition }, name, key))
    throw wrongName({ client })
}
