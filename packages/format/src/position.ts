/** The text forms of a position in a log, and of the origin that it begins with. */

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

export interface OriginParts {
  /** The name of the cluster, which may contain slashes. */
  readonly name: string
  /** `<name>/<cluster>`, with which the origins of all logs of the cluster begin. */
  readonly prefix: string
  /** In hex. */
  readonly group: string
  readonly generation: number
  /** `<cluster>/<group>/<generation>`: the folder of the log below a node's `/trail/`, and in a mirror. */
  readonly folder: string
}

/**
 * Takes `<name>/<cluster>/<group>/<generation>` apart, from its end, so it also takes a {@link OriginParts.folder}. It checks nothing:
 * a missing part is empty, and a generation that is not a number is NaN. Only a signature shows that an origin is genuine.
 */
export function splitOrigin(origin: string): OriginParts {
  const parts = origin.split('/')
  return {
    name: parts.slice(0, -3).join('/'),
    prefix: parts.slice(0, -2).join('/'),
    group: parts.at(-2) ?? '',
    generation: Number(parts.at(-1)),
    folder: parts.slice(-3).join('/'),
  }
}
