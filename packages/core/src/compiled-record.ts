/**
 * Gives each record codec that is used often functions of its own. All records otherwise share one loop, in which V8 sees every
 * shape and can specialize on none.
 *
 * Invariants: the source is made only from the declaration of the record, never from data. A compiled function handles valid
 * values, and hands all others to the general one, which is its slow twin and words the error.
 */
import { majorType } from './cbor.ts'
import type { Codec, FieldShape } from './codec.ts'

/** Short programs compile nothing. */
export const usesBeforeCompiling = 64
/** Keys up to this one are encoded as a single byte of the same value. */
const keyMax = 23

type Functions<T> = Pick<Codec<T>, 'read' | 'write'>

export function compiledWhenHot<T>(fields: readonly FieldShape[], general: Codec<T>): Codec<T> {
  // A browser would report the attempt as a violation of the page's Content Security Policy.
  if (!('process' in globalThis) || fields.some(({ key }) => key > keyMax)) return general
  let uses = 0
  const use = (): Codec<T> => {
    if (++uses === usesBeforeCompiling) Object.assign(codec, compiled(fields, general))
    return general
  }
  const codec: Codec<T> = {
    ...general,
    write: (writer, value) => use().write(writer, value),
    read: (reader) => use().read(reader),
  }
  return codec
}

function compiled<T>(fields: readonly FieldShape[], general: Functions<T>): Functions<T> {
  try {
    const make = new Function('general', ...fields.map((_, i) => `codec${i}`), sourceOf(fields))
    return (make as (...codecs: unknown[]) => Functions<T>)(general, ...fields.map(({ codec }) => codec))
  } catch (error) {
    // A flag of Node, or a platform for functions, can forbid generated code.
    if ((error as Error).name === 'EvalError') return general
    throw error
  }
}

function sourceOf(fields: readonly FieldShape[]): string {
  const each = (line: (field: FieldShape, name: string, i: number) => string): string =>
    fields.map((field, i) => line(field, JSON.stringify(field.name), i)).join('\n')
  const readAgain = '{ reader.at = start; return general.read(reader) }'
  return `return {
    write(writer, value) {
      ${each(({ optional }, name, i) => `const field${i} = value[${name}]; ${optional ? '' : `if (field${i} === undefined) return general.write(writer, value)`}`)}
      const start = writer.beginMap()
      let count = 0
      ${each(({ key }, _, i) => `if (field${i} !== undefined) { count++; writer.head(${majorType.uint}, ${key}); codec${i}.write(writer, field${i}) }`)}
      writer.endMap(start, count)
    },
    read(reader) {
      const { input, path, at: start } = reader
      const out = {}
      let left = reader.head(${majorType.map})
      ${each(
        ({ key, optional }, name, i) => `if (left > 0 && input[reader.at] === ${key}) {
          reader.at++; left--; path.push(${name}); out[${name}] = codec${i}.read(reader); path.pop()
        } ${optional ? '' : `else ${readAgain}`}`,
      )}
      if (left !== 0) ${readAgain}
      return out
    },
  }`
}
