/** The text form of a position in a log. */

/** `origin#leaf.command`, or `origin#leaf` for all commands of a leaf. @throws RangeError on other text. */
export function parsePosition(text: string): {
  readonly origin: string
  readonly leaf: number
  readonly command?: number
} {
  const [, origin, leaf, command] = /^(\S{1,256})#(0|[1-9][0-9]{0,14})(?:\.(0|[1-9][0-9]{0,2}))?$/.exec(text) ?? []
  if (origin === undefined) {
    throw new RangeError(
      `${JSON.stringify(text.slice(0, 300))} is not a position; use the position of an entry, which looks like origin#leaf.command`,
    )
  }
  return { origin, leaf: Number(leaf), ...(command === undefined ? {} : { command: Number(command) }) }
}
