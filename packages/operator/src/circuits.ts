/**
 * Registers an application's circuit: a key event names it, and the nodes get its file.
 *
 * Invariant: the file is its builder's claim. Its constraints and its ceremony are verified before it is registered.
 */
import { importCeremonyTransfer, importProver, type EventSender } from '@cipherlog/client/internal'
import { CipherlogError, equalBytes, RefusedError, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { modes } from '@cipherlog/format'
import {
  decodeCircuitFile,
  encodeCircuitFile,
  requireContributions,
  type CircuitFile,
  type Contributions,
} from '@cipherlog/format/own-circuit'
import type { AppliedEvent } from './operator.ts'

export interface RegisterCircuitOptions {
  /** If false, the nodes do not get the file. Default: true, unless the event is only drafted. */
  readonly upload?: boolean | undefined
  /** Called before the file is sent to a node. */
  readonly onUpload?: ((address: string) => void) | undefined
  /** A complete ceremony, which is verified, and whose keys replace those of the circuit's file. Needs `@cipherlog/prover`. */
  readonly ceremony?:
    | {
        readonly file: Uint8Array
        /** The hashes that its participants have published, 32 bytes each. The ceremony must have these contributions. */
        readonly hashes?: readonly Uint8Array[] | undefined
        /** The BLAKE2b-512 hash of its finished powers of tau, if they are not well known. */
        readonly trustedPowers?: Uint8Array | undefined
        readonly onProgress?: ((step: string, fraction?: number) => void) | undefined
      }
    | undefined
}

export interface RegisteredCircuit {
  readonly id: string
  /** Undefined if the circuit was registered before. */
  readonly event: AppliedEvent | undefined
  /** A sentence for each node that did not take the file. Such a node fetches it from the others later. */
  readonly problems: readonly string[]
}

type Ceremony = NonNullable<RegisterCircuitOptions['ceremony']>

/** The part of `@cipherlog/prover` that checks circuits. */
interface CircuitVerifier {
  verifySource(circuit: CircuitFile): Promise<void>
  verifyCeremony(
    file: Uint8Array,
    options: Pick<Ceremony, 'trustedPowers' | 'onProgress'> & { readonly circuits: readonly CircuitFile[] },
  ): Promise<Contributions & { readonly circuits: readonly Pick<CircuitFile, 'verificationKey'>[] }>
  provingKeysOf(file: Uint8Array, circuits: readonly CircuitFile[]): Uint8Array[]
}

export async function registerCircuit(
  events: EventSender,
  built: Uint8Array,
  { upload, onUpload, ceremony: given }: RegisterCircuitOptions,
): Promise<RegisteredCircuit> {
  const { view, replicas } = events.log
  const file = given === undefined ? built : await withKeysOf(given, decodeCircuitFile(built))
  const circuit = decodeCircuitFile(file)
  const { id, fields, source, r1cs, verificationKey, ceremony } = circuit
  const rule = { fields, source: sha256(utf8(source)), file: sha256(file) }
  const known = (await view.refresh()).registry.circuit(id)
  if (known !== undefined && (known.rule === undefined || !equalBytes(known.rule.file, rule.file))) {
    throw new RefusedError(
      'ERR_REGISTRY_ID_USED',
      `The cluster has another circuit ${id}, or other keys for it, and circuits cannot be replaced. Each build makes new keys: use the file that was registered, or build with another --name.`,
    )
  }
  let event: AppliedEvent | undefined
  // A later compiler may give other constraints, and a registered file must still reach new nodes.
  if (known === undefined) {
    await checkClaims(events, circuit, given)
    const circuits = [{ id, r1cs: sha256(r1cs), verificationKey, ceremony, rule }]
    event = await events.submit({ type: 'setRules', rulesVersion: events.registry.rulesVersion, circuits }, {})
  }
  if (!(upload ?? (!events.isDraft || event === undefined))) return { id, event, problems: [] }
  const { giveToAll } = await importCeremonyTransfer()
  const problems = await giveToAll(replicas.nodeRoutes, file, onUpload)
  // Anybody can then verify the ceremony.
  const more = given === undefined ? [] : await giveToAll(replicas.nodeRoutes, given.file, onUpload)
  return { id, event, problems: [...new Set([...problems, ...more])] }
}

async function checkClaims(events: EventSender, circuit: CircuitFile, verified: Ceremony | undefined): Promise<void> {
  const build = `Make keys with \`cipherlog ceremony begin keys.ceremony --circuit ${circuit.id}\`, and give that file with --ceremony or the option ceremony. For a trial, create a cluster with --mode development.`
  if (circuit.ceremony === undefined && events.registry.genesis.mode === modes.production)
    throw new RefusedError('ERR_REGISTRY_RULES', `A production cluster refuses development keys. ${build}`)
  if (circuit.ceremony !== undefined && verified === undefined) {
    const message = `The file of ${circuit.id} claims keys from a ceremony, and its builder could forge proofs if that is false. Give the ceremony's file with --ceremony or the option ceremony.`
    throw new CipherlogError('ERR_CEREMONY_FILE', message)
  }
  await (await requireVerifier()).verifySource(circuit)
}

/** The circuit's file with the keys of a ceremony in place of the development keys. The same inputs give the same bytes. */
async function withKeysOf(
  { file, hashes = [], trustedPowers, onProgress }: Ceremony,
  circuit: CircuitFile,
): Promise<Uint8Array> {
  const verifier = await requireVerifier()
  const result = await verifier.verifyCeremony(file, { circuits: [circuit], trustedPowers, onProgress })
  requireContributions(result, hashes)
  const [provingKey] = verifier.provingKeysOf(file, [circuit])
  const { verificationKey } = result.circuits[0]!
  return encodeCircuitFile({ ...circuit, provingKey: provingKey!, verificationKey, ceremony: sha256(file) })
}

async function requireVerifier(): Promise<CircuitVerifier> {
  const verifier = await findVerifier()
  if (verifier !== undefined) return verifier
  const message =
    'The check of a circuit and its ceremony needs @cipherlog/prover (GPL-3.0-or-later): install it beside this package.'
  throw new CipherlogError('ERR_PROVER_MISSING', message)
}

/** Undefined if the package is not installed, is too old, or cannot run here. */
async function findVerifier(): Promise<CircuitVerifier | undefined> {
  try {
    const found = await importProver()
    return 'verifySource' in found ? (found as CircuitVerifier) : undefined
  } catch (error) {
    const { code } = error as { readonly code?: string }
    if (code === 'ERR_MODULE_NOT_FOUND' || code === 'ERR_UNSUPPORTED_RUNTIME') return undefined
    throw error
  }
}
