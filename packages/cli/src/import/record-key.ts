/** The idempotency key of a record: the values of its identifying fields, such as the id of an event. */
import type { Value } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { utf8 } from '@cipherlog/core'
import { idempotencyKeyBytesMax } from '@cipherlog/format'
import { isFields } from '@cipherlog/value/fields'
import { textOfField } from './fields.ts'

/**
 * For one field the key is its text, so that `--idempotency-key` names the same record. For several it is a list.
 * @param fields - at least one.
 * @param where - begins the error, such as `usage.jsonl, line 7`.
 * @throws UsageError if a field is not there, or cannot tell records apart.
 */
export function keyOfRecord(value: Value, fields: readonly string[], where: string): string {
  if (!isFields(value)) {
    throw new UsageError(`${where} is not a JSON object, so --key-field cannot find ${fields.join(', ')}.`)
  }
  const texts = fields.map((field) => {
    const text = textOfField(value, field)
    if (text !== undefined) return text
    throw new UsageError(
      `${where} has no text or number in its field ${JSON.stringify(field)}, which --key-field names.`,
    )
  })
  const key = texts.length === 1 ? texts[0]! : JSON.stringify(texts)
  if (utf8(key).length <= idempotencyKeyBytesMax) return key
  throw new UsageError(`${where} has more than ${idempotencyKeyBytesMax} bytes in the fields that --key-field names.`)
}
