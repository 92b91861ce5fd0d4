/** The proven fields of a circuit, as the command line writes them: `inStock:u32,sold:u32`. */
import { UsageError } from '@cipherlog/common/exit-codes'
import { provenFieldsMax, type ProvenField } from '@cipherlog/format/own-circuit'

export function parseFields(text: string): ProvenField[] {
  const fields = text.split(',').map((field) => {
    const [, name, bits] = /^\s*([A-Za-z][A-Za-z0-9_]{0,63}):u([1-9]\d?)\s*$/.exec(field) ?? []
    if (name !== undefined && Number(bits) <= 64) return { name, bits: Number(bits) }
    throw new UsageError(
      `${JSON.stringify(field)} is not a field; write a name and a type from u1 to u64, such as inStock:u32.`,
    )
  })
  if (fields.length > provenFieldsMax) {
    throw new UsageError(`A circuit proves at most ${provenFieldsMax} fields, not ${fields.length}.`)
  }
  const twice = fields.find(({ name }, i) => fields.findIndex((other) => other.name === name) < i)
  if (twice !== undefined) throw new UsageError(`The field ${twice.name} is listed twice.`)
  return fields
}

export const formatFields = (fields: readonly ProvenField[]): string =>
  fields.map(({ name, bits }) => `${name}:u${bits}`).join(',')
