/** Registers an application's circuit: a key event names it, and the nodes get its file. */
import { equalBytes, RefusedError, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { decodeCircuitFile } from '@cipherlog/format/own-circuit'
import { importCeremonyTransfer } from '#runtime'
import type { Cipherlog } from '../cipherlog.ts'
import type { AppliedEvent, Operator } from './operator.ts'

export interface RegisterCircuitOptions {
  /** If false, the nodes do not get the file. Use it in a draft, whose event is not on the log yet. Default: true. */
  readonly upload?: boolean | undefined
  /** Called before the file is sent to a node. */
  readonly onUpload?: ((address: string) => void) | undefined
}

export interface RegisteredCircuit {
  readonly id: string
  /** Undefined if the circuit was registered before. */
  readonly event: AppliedEvent | undefined
  /** A sentence for each node that did not take the file. Such a node fetches it from the others later. */
  readonly problems: readonly string[]
}

export async function registerCircuit(
  operator: Operator,
  { view, replicas }: Cipherlog,
  file: Uint8Array,
  { upload = true, onUpload }: RegisterCircuitOptions,
): Promise<RegisteredCircuit> {
  const { id, fields, source, r1cs, verificationKey, ceremony } = decodeCircuitFile(file)
  const rule = { fields, source: sha256(utf8(source)), file: sha256(file) }
  const { registry } = await view.refresh()
  const known = registry.circuit(id)
  if (known !== undefined && (known.rule === undefined || !equalBytes(known.rule.file, rule.file))) {
    throw new RefusedError(
      'ERR_REGISTRY_ID_USED',
      `The cluster has another circuit ${id}, or other keys for it, and circuits cannot be replaced. Each build makes new keys: use the file that was registered, or build with another --name.`,
    )
  }
  const circuits = [{ id, r1cs: sha256(r1cs), verificationKey, ceremony, rule }]
  const { rulesVersion } = registry
  const event = known === undefined ? await operator.submit({ type: 'setRules', rulesVersion, circuits }) : undefined
  if (!upload) return { id, event, problems: [] }
  const { giveToAll } = await importCeremonyTransfer()
  return { id, event, problems: await giveToAll(replicas.nodeRoutes, file, onUpload) }
}
