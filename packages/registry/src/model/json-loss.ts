/** Finds what a machine's data would lose on its way through JSON. No verdict depends on this. */
import { CipherlogError } from '@cipherlog/core'
import type { CallFacts, MachineDefinition } from './own-machines.ts'

/**
 * Names the first part that JSON would change, such as `state.by is a Set`. A field that is undefined counts as absent.
 * @param keepsDates - a date may become its text.
 */
export function lossInJson(value: unknown, name: string, keepsDates = false): string | undefined {
  const paths = new Map<unknown, string>()
  let loss: string | undefined
  JSON.stringify(value, function (this: Record<string, unknown>, key, part: unknown) {
    const path = paths.has(this) ? `${paths.get(this)!}.${key}` : name
    const kind = Object.prototype.toString
      .call(this[key] instanceof Date && !keepsDates ? this[key] : part)
      .slice(8, -1)
    if (kind === 'Object' || kind === 'Array') paths.set(part, path)
    else if (typeof part === 'number') loss ??= Number.isFinite(part) ? undefined : `${path} is ${part}`
    else if (part === undefined) loss ??= Array.isArray(this) ? `${path} is undefined` : undefined
    else if (!['String', 'Boolean', 'Null'].includes(kind)) loss ??= `${path} is a ${kind}`
    return part
  })
  return loss
}

/** The same machine, but an operation throws `ERR_MACHINE_INVALID` instead of returning a state that JSON would change. */
export function refusingLoss(definition: MachineDefinition): MachineDefinition {
  const operations = Object.entries(definition.operations).map(([op, operation]) => {
    const apply = (state: unknown, args: never, facts: CallFacts) => {
      const outcome = operation.apply(state, args, facts)
      const loss = lossInJson((Object(outcome) as { readonly state?: unknown }).state, 'state')
      if (loss === undefined) return outcome
      const message = `${op} returns what JSON cannot hold: ${loss}. Use plain objects, arrays, text and finite numbers.`
      throw new CipherlogError('ERR_MACHINE_INVALID', `The operation ${message}`, { details: { loss } })
    }
    return [op, { ...operation, apply }] as const
  })
  return { ...definition, operations: Object.fromEntries(operations) }
}
