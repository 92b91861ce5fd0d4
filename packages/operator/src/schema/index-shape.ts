/** Checks and compares the fields and options of indexes. */
import { utf8 } from '@cipherlog/core'
import { fieldsPerIndexMax } from '@cipherlog/format/indexes'
import type { NewIndex } from '../indexes.ts'

/** Equal for indexes that find the same records. */
export const shapeOf = ({ fields, unique = false, ignoreCase = false }: NewIndex): string =>
  JSON.stringify([fields, unique, ignoreCase])

/** @throws TypeError, RangeError on an invalid name or path. */
export function checkedFields(name: string, fields: readonly string[]): string[] {
  if (!/^[a-z0-9][\w.-]{0,63}$/i.test(name)) {
    throw new RangeError('the name of an index has 1 to 64 letters, digits, dots, dashes and underscores, as in email')
  }
  if (!Array.isArray(fields) || fields.length === 0 || fields.length > fieldsPerIndexMax) {
    throw new RangeError(`an index has 1 to ${fieldsPerIndexMax} fields`)
  }
  return Array.from(fields as unknown[], (path) => {
    if (typeof path === 'string' && path.isWellFormed() && path !== '' && utf8(path).length <= 256) return path
    throw new RangeError('a field is a path of 1 to 256 bytes, such as email or owner.id')
  })
}
