/**
 * Recognises built-in types whichever realm made them. Objects from `node:vm`, and under Jest those of Node's own functions,
 * have other prototypes, so `instanceof` does not know them.
 */

/** The built-in kind of a value, such as `Date`, `Map` or `Object`. */
export const kindOf = (value: unknown): string => Object.prototype.toString.call(value).slice(8, -1)

export const isBytes = (value: unknown): value is Uint8Array =>
  value instanceof Uint8Array || (ArrayBuffer.isView(value) && kindOf(value) === 'Uint8Array')

export const isDate = (value: unknown): value is Date => kindOf(value) === 'Date'

/** Whether an object is a literal, or has no prototype. */
export function isPlain(value: object): boolean {
  const prototype = Object.getPrototypeOf(value) as object | null
  if (prototype === Object.prototype || prototype === null) return true
  return Object.getPrototypeOf(prototype) === null && Object.hasOwn(prototype, 'isPrototypeOf')
}
