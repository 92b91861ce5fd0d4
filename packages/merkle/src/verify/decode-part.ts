/** Decodes a part of a text format, and reports a failure as an error of that format. */
import type { DecodeError } from '@cipherlog/core'

/** @throws `malformed(what, cause)` if `decode` throws. */
export function decodePart<Input, Output>(
  decode: (input: Input) => Output,
  input: Input,
  malformed: (what: string, cause: unknown) => DecodeError,
  what: string,
): Output {
  try {
    return decode(input)
  } catch (cause) {
    throw malformed(what, cause)
  }
}
