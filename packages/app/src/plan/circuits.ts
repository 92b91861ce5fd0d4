/**
 * Plans the circuits of a schema.
 *
 * Invariant: the nodes get a circuit's file before a namespace uses it. The log does not record uploads, so the plan repeats
 * the upload while such a namespace is missing. That completes an interrupted call, and one that wrote a signing request.
 */
import type { Cipherlog } from '@cipherlog/client'
import { equalBytes, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { modes, type Circuit } from '@cipherlog/format'
import { checkOwnCircuits } from '@cipherlog/registry'
import type { CheckedCircuit } from '../schema/circuits.ts'
import type { CheckedSchema } from '../schema/define-schema.ts'
import { impossible, type Task } from './step.ts'

const action = 'register-circuit'

export function planCircuits({ view }: Cipherlog, { circuits, namespaces }: CheckedSchema): Task[] {
  const { registry } = view.current
  return [...circuits].flatMap(([target, declared]): Task[] => {
    const [wanted, known] = [entryOf(declared), registry.circuit(target)]
    const step = { action, target, risk: 'safe', run: registering(declared) } as const
    try {
      if (known === undefined) {
        checkOwnCircuits(registry.rulesVersion, [wanted])
        if (registry.genesis.mode === modes.production && declared.ceremony === undefined)
          throw new RangeError(
            'A production cluster refuses development keys. Declare the ceremony of the circuit, or first run `cipherlog circuits register` with --ceremony. To try the rule, use the option temporary, or a cluster of `cipherlog up --mode development`',
          )
        const message = `Register the circuit ${target}. That is permanent, and its source becomes public.`
        return [{ ...step, message, circuit: wanted }]
      }
      requireSameRule(known, wanted)
    } catch (error) {
      return [{ ...impossible(action, target, error), circuit: wanted }]
    }
    const hasItsKeys = declared.ceremony !== undefined || equalBytes(known.rule!.file, wanted.rule!.file)
    const isAwaited = [...namespaces].some(([name, { circuit }]) => circuit === target && !registry.namespace(name))
    const message = `Give the circuit ${target} to the nodes that lack it.`
    return hasItsKeys && isAwaited ? [{ ...step, message, eventsMax: 0 }] : []
  })
}

/** The registry's entry, except for the keys that a ceremony replaces. */
function entryOf({ file, ceremony, built: { id, fields, source, r1cs, verificationKey } }: CheckedCircuit): Circuit {
  const rule = { fields, source: sha256(utf8(source)), file: sha256(file) }
  return { id, r1cs: sha256(r1cs), verificationKey, ceremony: ceremony && sha256(ceremony.file), rule }
}

/** Other keys are no difference, unless a ceremony is declared: each build makes new ones, and writers fetch the registered ones. */
function requireSameRule({ rule, ceremony }: Circuit, wanted: Circuit): void {
  const fieldsOf = (each: Circuit['rule']) => each!.fields.map(({ name, bits }) => `${name}:u${bits}`).join()
  const refuse = (what: string): never => {
    throw new RangeError(
      `The cluster has this circuit with ${what}, and a circuit cannot be replaced. Declare the registered one, or build with another --name and use that in a new namespace`,
    )
  }
  if (rule === undefined || !equalBytes(rule.source, wanted.rule!.source)) refuse('another source')
  if (fieldsOf(rule) !== fieldsOf(wanted.rule)) refuse(`the fields ${fieldsOf(rule)}`)
  if (wanted.ceremony !== undefined && (ceremony === undefined || !equalBytes(ceremony, wanted.ceremony)))
    refuse('keys that are not from the declared ceremony')
}

function registering({ file, ceremony }: CheckedCircuit): NonNullable<Task['run']> {
  return async (operator, { signal }, warn) => {
    const { id, problems } = await operator.registerCircuit(file, { signal, ceremony })
    if (problems.length === 0) return
    const message = `${problems.join(' ')} Nodes fetch the circuit ${id} from each other. If none has it, run \`cipherlog circuits register\` with its file.`
    warn({ code: 'circuit-not-uploaded', severity: 'warning', message })
  }
}
