/**
 * One index: the tokens under which it lists a record. A token is a keyed hash of the values of the index's fields
 * (docs/reference/formats/indexes.md), so equal values have equal tokens.
 */
import { encode, normalized, toHex } from '@cipherlog/core'
import { labelledMac, labels, type Label } from '@cipherlog/crypto/hash'
import { indexHashInput, type IndexDefinition } from '@cipherlog/format/indexes'
import type { NamespaceIndexes } from '@cipherlog/registry'
import type { FieldValue, Value } from '@cipherlog/value/content'
import { isBytes, isDate, kindOf } from '@cipherlog/value/realm'
import { composed } from '@cipherlog/value/unicode-forms'
import type { NameScope } from '../keys/names.ts'
import { rowsOf, tokensMax } from './rows.ts'

export { tokensMax }

/** What a lookup asks for: a value, or a list with one value for each field of the index. */
export type LookupValue = FieldValue | readonly FieldValue[]

/** An index of a namespace. */
export interface IndexInfo {
  readonly name: string
  readonly fields: readonly string[]
  readonly unique: boolean
  readonly ignoreCase: boolean
  /** False until every existing record has its entries. Writes keep the index meanwhile, but lookups fail. */
  readonly ready: boolean
}

export class FieldIndex {
  readonly definition: IndexDefinition
  readonly namespace: string
  readonly companion: string
  /** The number of the key event under which this definition was read. */
  readonly eventNumber: number
  readonly isReady: boolean
  /** The scan of existing records, unless the restore of a group has made it void. */
  readonly scan: IndexDefinition['scan']

  constructor(definition: IndexDefinition, of: NamespaceIndexes) {
    this.definition = definition
    this.namespace = of.namespace
    this.companion = of.companion
    this.eventNumber = of.eventNumber
    this.scan = definition.scan !== undefined && definition.scan.since >= of.restoredBy ? definition.scan : undefined
    this.isReady = this.scan !== undefined && this.scan.cursor === undefined
  }

  get info(): IndexInfo {
    const { name, fields, unique, ignoreCase } = this.definition
    return { name, fields, unique, ignoreCase, ready: this.isReady }
  }

  /** One token for each combination of the record's values. Undefined if they are more than {@link tokensMax}. */
  tokensOf({ partition }: Pick<NameScope, 'partition'>, record: Value): string[] | undefined {
    return indexedRowsOf(this.definition, record)?.map((texts) => this.#hash(labels.indexToken, partition, texts))
  }

  /** Whether a record has the values of a lookup. Equal tokens do not show that, because they take `ı` for `i`. */
  matches(record: Value, wanted: LookupValue): boolean {
    const { fields, ignoreCase } = this.definition
    const fold = ignoreCase ? folded : undefined
    const texts = listOf(wanted).map((value) => textOf(value, fold))
    const rows = rowsOf(record, fields, (value, field) => (textOf(value, fold) === texts[field] ? '' : undefined))
    return rows?.length === 1
  }

  /** The token of a lookup. @throws TypeError unless it has one value for each field. */
  tokenFor({ partition }: Pick<NameScope, 'partition'>, wanted: LookupValue): string {
    const { name, fields, ignoreCase } = this.definition
    const values = listOf(wanted)
    if (values.length !== fields.length) {
      const given = `${values.length} ${values.length === 1 ? 'was' : 'were'} given`
      throw new TypeError(
        `the index ${name} needs one value for each of its fields (${fields.join(', ')}), and ${given}`,
      )
    }
    const texts = Array.from(values, (value) => {
      const text = textOf(value, ignoreCase ? foldedForToken : undefined)
      if (text?.isWellFormed() === true) return text
      throw new TypeError(
        `an index finds well-formed text, numbers, booleans, dates and bytes, not ${value === '' ? 'empty text' : kindOf(value).toLowerCase()}`,
      )
    })
    return this.#hash(labels.indexToken, partition, texts)
  }

  /** Identifies a record without its name, which an entry must not keep after an erasure. */
  idOf({ partition }: Pick<NameScope, 'partition'>, name: string): string {
    return this.#hash(labels.indexRecord, partition, [composed(name)])
  }

  /** Where the entry of a record is stored. All records with the token share the entry of a unique index. */
  placeOf(token: string, recordId: string): NameScope & { readonly name: string } {
    return { namespace: this.companion, partition: token, name: this.definition.unique ? 'unique' : recordId }
  }

  #hash(label: Label, partition: string | undefined, texts: string[]): string {
    const input = encode(indexHashInput, [partition ?? '', texts])
    return toHex(labelledMac(this.definition.key, label, input).subarray(0, 16))
  }
}

/** The combinations of values that an index has, or would have, for a record. Undefined if they are more than {@link tokensMax}. */
export function indexedRowsOf(
  { fields, ignoreCase }: { readonly fields: readonly string[]; readonly ignoreCase?: boolean | undefined },
  record: Value,
): string[][] | undefined {
  return rowsOf(record, fields, (value) => textOf(value, ignoreCase ? foldedForToken : undefined))
}

const listOf = (wanted: LookupValue): readonly unknown[] => (Array.isArray(wanted) ? wanted : [wanted])

/** A letter for the type, and the value. Null and objects have no entry, and neither has empty text, which is how CSV omits a field. */
function textOf(value: unknown, fold: ((text: string) => string) | undefined): string | undefined {
  if (value === '') return undefined
  if (typeof value === 'string') return `s${normalized(fold?.(value) ?? value)}`
  if (typeof value === 'number') return `n${Number.isInteger(value) ? BigInt(value) : value}`
  if (typeof value === 'bigint') return `n${value}`
  if (typeof value === 'boolean') return `b${value}`
  if (isDate(value)) return `d${value.getTime()}`
  return isBytes(value) ? `x${toHex(value)}` : undefined
}

/**
 * JavaScript has no case folding. Through upper case, `ß` meets `ss`, and the two small sigmas meet. So do `ı` and `i`,
 * which Unicode keeps apart. Stored tokens depend on this function, so it cannot change.
 */
const foldedForToken = (text: string): string => normalized(text, 'NFD').toLowerCase().toUpperCase().toLowerCase()

/** Equal for the texts that Unicode's full case folding makes equal (The Unicode Standard, section 3.13, D145). */
const folded = (text: string): string => text.split('ı').map(foldedForToken).join('ı')
