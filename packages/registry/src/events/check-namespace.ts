/**
 * Rules of namespaces: machine, suite, keyset, circuit and bounds fit together, forever.
 *
 * A BFV keyset must stay within one trust domain (docs/reference/protocol.md "BFV trusts its writers"): a writer of one
 * namespace could learn the secret key, so namespaces that share a keyset must have the same writers.
 *
 * The check: every grant covers all namespaces of a BFV keyset or none. That is stricter than needed, because grants
 * for reading count too, but it depends on nothing but the registry. It cannot tell whether the writers trust each
 * other.
 */
import { equalBytes, toHex } from '@cipherlog/core'
import { suiteNames, suites, type Grant, type NamespaceDefinition, type Suite } from '@cipherlog/format'
import { checkPoll } from './check-poll.ts'
import { checkNoCompanion } from './indexes.ts'
import { covers } from '../model/grants.ts'
import { checkRuleOfNamespace, hasRule } from '../model/own-circuits.ts'
import { refuse } from '../model/refusal.ts'
import type { RegistryState, Operation } from '../registry-state.ts'
import {
  applicationMachinesSince,
  isolatedMachinesSince,
  noDeleteSince,
  orderedNamespacesSince,
  rangeCircuits,
  rangeProofsSince,
  requireRules,
  retentionSince,
} from '../model/rules.ts'
import { checkOwnKeyset, checkTerm } from '../model/permanence.ts'

/** Which suites each built-in state machine computes on. */
const suitesOfMachine: ReadonlyMap<string, readonly Suite[]> = new Map([
  ['log', [suites.hpkeXwing]],
  ['kv', [suites.hpkeXwing]],
  ['counter', [suites.elgamalBjj]],
  ['tally', [suites.elgamalBjj]],
  ['vector', [suites.bfv2048, suites.bfv4096, suites.bfv8192]],
])

/** Slots N and plain modulus t of the BFV suites (docs/reference/protocol.md "BFV parameters"). */
const bfvParameters: ReadonlyMap<number, { readonly slots: number; readonly t: number }> = new Map([
  [suites.bfv2048, { slots: 2048, t: 268_369_921 }],
  [suites.bfv4096, { slots: 4096, t: 4_294_828_033 }],
  [suites.bfv8192, { slots: 8192, t: 4_294_475_777 }],
])

/**
 * The factor by which t must exceed the declared bound. A contribution that was made to leak the key then passes the
 * check of a slot by chance once in 512 tries (docs/reference/protocol.md "BFV trusts its writers").
 */
export const vectorMargin = 1024

export function checkCreateNamespace(state: RegistryState, definition: NamespaceDefinition): void {
  const { name, suite, keyset } = definition
  if (state.namespaces.has(name)) refuse('ERR_REGISTRY_ID_USED', `The namespace ${name} exists; choose another name.`)
  const keysetEntry = state.keysets.get(toHex(keyset))
  if (keysetEntry === undefined) {
    refuse('ERR_REGISTRY_UNKNOWN', `There is no keyset ${toHex(keyset)}; create it before the namespace.`)
  }
  if (keysetEntry.suite !== suite) {
    refuse(
      'ERR_REGISTRY_NAMESPACE',
      `The keyset is for ${suiteNames[keysetEntry.suite]}, the namespace for ${suiteNames[suite as Suite]}; use one suite.`,
    )
  }
  if (definition.application?.isolated !== undefined)
    requireRules(state, isolatedMachinesSince, 'know no isolated machines', 'ERR_REGISTRY_NAMESPACE')
  checkOwnKeyset(state, definition)
  // Applications could name their own machines `poll` before it was built in, and they still can.
  const isPoll =
    definition.poll !== undefined || (definition.machine === 'poll' && definition.application === undefined)
  if (isPoll || keysetEntry.current.version.trustees !== undefined) {
    checkTerm(state, definition)
    return checkPoll(state, definition, keysetEntry)
  }
  checkDefinition(state, definition)
  checkSameWriters(state, definition)
}

type Rules = Pick<RegistryState, 'rulesVersion' | 'circuits'>

/** The checks of a namespace, other than a poll, that need no keyset. @throws RefusedError `ERR_REGISTRY_*` */
export function checkDefinition(state: Rules, definition: NamespaceDefinition): void {
  const { suite, circuit, vector } = definition
  checkMachine(state.rulesVersion, definition)
  checkOrdered(state, definition)
  checkNoDelete(state, definition)
  checkRetention(state, definition)
  checkTerm(state, definition)
  checkRuleOfNamespace(state, definition)
  if (!hasRule(definition)) checkCircuit(state, suite, circuit)
  checkVector(suite, vector)
}

/**
 * Checks that the rules know the machine and that it supports the suite. An application's own machine decides that
 * itself.
 */
function checkMachine(rulesVersion: number, { machine, suite, application }: NamespaceDefinition): void {
  const machineSuites = suitesOfMachine.get(machine)
  if (application !== undefined) {
    if (rulesVersion < applicationMachinesSince) {
      refuse(
        'ERR_REGISTRY_NAMESPACE',
        `Rules ${rulesVersion} know built-in machines only; raise the rules to ${applicationMachinesSince} first.`,
      )
    }
    if (machineSuites !== undefined) {
      refuse('ERR_REGISTRY_NAMESPACE', `The machine ${machine} is built in; give the application's own another name.`)
    }
    return
  }
  if (machineSuites === undefined) {
    const known = [...suitesOfMachine.keys()].join(', ')
    refuse('ERR_REGISTRY_NAMESPACE', `The built-in machines are ${known}; use one, or name version and code of yours.`)
  }
  if (!machineSuites.includes(suite as Suite)) {
    const names = machineSuites.map((known) => suiteNames[known]).join(', ')
    refuse('ERR_REGISTRY_NAMESPACE', `The machine ${machine} works on ${names}; choose a keyset of such a suite.`)
  }
}

export function checkSetRetention(state: RegistryState, { namespace, retention }: Operation<'setRetention'>): void {
  const definition = state.namespaces.get(namespace)
  if (definition === undefined) refuse('ERR_REGISTRY_UNKNOWN', `There is no namespace ${namespace}.`)
  checkNoCompanion(state, namespace)
  checkRetention(state, { ...definition, retention })
  checkTerm(state, { ...definition, retention })
}

function checkRetention(state: Rules, { retention, machine, application }: NamespaceDefinition): void {
  if (retention === undefined) return
  requireRules(state, retentionSince, 'keep everything', 'ERR_REGISTRY_NAMESPACE')
  const isSealed = (machine === 'kv' || machine === 'log') && application === undefined
  if (!isSealed)
    refuse('ERR_REGISTRY_NAMESPACE', 'Only namespaces of the machines kv and log can have a retention period.')
  if (machine === 'log' && retention.keepMs === 0) {
    refuse(
      'ERR_REGISTRY_NAMESPACE',
      'Records of a log have no names, so keeping only the newest value is not possible; set a retention period.',
    )
  }
}

function checkNoDelete(state: Rules, { noDelete, machine, application }: NamespaceDefinition): void {
  if (noDelete === undefined) return
  requireRules(state, noDeleteSince, 'know no namespaces without deletion', 'ERR_REGISTRY_NAMESPACE')
  if (machine !== 'kv' || application !== undefined || !noDelete) {
    refuse(
      'ERR_REGISTRY_NAMESPACE',
      'Only a namespace of the machine kv takes `noDelete: true`; otherwise leave it out.',
    )
  }
}

function checkOrdered(state: Rules, { ordered, machine, application }: NamespaceDefinition): void {
  if (ordered === undefined) return
  requireRules(state, orderedNamespacesSince, 'know no ordered namespaces', 'ERR_REGISTRY_NAMESPACE')
  if (machine !== 'kv' || application !== undefined || !ordered) {
    refuse('ERR_REGISTRY_NAMESPACE', 'Only namespaces of the machine kv are ordered; leave `ordered` out of others.')
  }
}

/** Amounts need a circuit, and nothing else may have one. */
function checkCircuit(state: Rules, suite: number, circuit: string | undefined): void {
  if (suite !== suites.elgamalBjj) {
    if (circuit !== undefined) refuse('ERR_REGISTRY_NAMESPACE', `Only elgamal-bjj takes a circuit; leave it out.`)
    return
  }
  if (circuit === undefined) refuse('ERR_REGISTRY_NAMESPACE', 'Amounts need a circuit that proves them; name one.')
  if (rangeCircuits.includes(circuit)) {
    requireRules(state, rangeProofsSince, `know no circuit ${circuit}`, 'ERR_REGISTRY_UNKNOWN')
  } else if (!state.circuits.some(({ id }) => id === circuit)) {
    refuse('ERR_REGISTRY_UNKNOWN', `The cluster accepts no circuit ${circuit}; name one that it does.`)
  }
}

/**
 * Checks that no sum within the declared bounds reaches t, with a margin. @throws RefusedError `ERR_REGISTRY_NAMESPACE`
 */
export function checkVector(suite: number, vector: NamespaceDefinition['vector']): void {
  const parameters = bfvParameters.get(suite)
  if (parameters === undefined) {
    if (vector !== undefined)
      refuse('ERR_REGISTRY_NAMESPACE', 'Only BFV namespaces take vector limits; leave them out.')
    return
  }
  if (vector === undefined) {
    refuse('ERR_REGISTRY_NAMESPACE', 'A vector namespace needs length, maxAbs and maxCount; declare them.')
  }
  const { length, maxAbs, maxCount } = vector
  if (length > parameters.slots) {
    refuse('ERR_REGISTRY_NAMESPACE', `A vector of ${length} is longer than the ${parameters.slots} slots; shorten it.`)
  }
  const productMax = Math.floor(parameters.t / vectorMargin)
  // Both are below 2^31, so the product may exceed 2^53: divide instead, exactly.
  if (maxCount > Math.floor(productMax / maxAbs)) {
    refuse(
      'ERR_REGISTRY_NAMESPACE',
      `maxAbs × maxCount may be at most ${productMax} in this suite, and is ${maxAbs} × ${maxCount}; lower one of them.`,
    )
  }
}

/** Whether contributions under this suite can attack the reader's key. */
function isBfv(suite: number): boolean {
  return bfvParameters.has(suite)
}

/** @throws {@link RefusedError} `ERR_REGISTRY_WRITERS` if a grant splits the namespaces of a BFV keyset. */
export function checkGrantsKeepWritersTogether(state: RegistryState, grants: readonly Grant[]): void {
  const namesByKeyset = new Map<string, string[]>()
  for (const { name, suite, keyset } of state.namespaces.values()) {
    if (!isBfv(suite)) continue
    const names = namesByKeyset.get(toHex(keyset)) ?? []
    namesByKeyset.set(toHex(keyset), [...names, name])
  }
  for (const { namespaces } of grants) {
    for (const names of namesByKeyset.values()) {
      const covered = names.filter((name) => covers(namespaces, name))
      if (covered.length > 0 && covered.length < names.length) {
        refuse(
          'ERR_REGISTRY_WRITERS',
          `The grant for ${namespaces} covers ${covered[0]} but not every namespace of its keyset (${names.join(', ')}); grant all of them or none.`,
        )
      }
    }
  }
}

/**
 * @throws {@link RefusedError} `ERR_REGISTRY_WRITERS` if the new namespace would have other writers than the others of
 *   its keyset.
 */
function checkSameWriters(state: RegistryState, { name, suite, keyset }: NamespaceDefinition): void {
  if (!isBfv(suite)) return
  const other = [...state.namespaces.values()].find((namespace) => equalBytes(namespace.keyset, keyset))
  if (other === undefined) return
  for (const { id, grants, revoked } of state.clients.values()) {
    if (revoked !== undefined) continue
    if (grants.some(({ namespaces }) => covers(namespaces, name) !== covers(namespaces, other.name))) {
      refuse(
        'ERR_REGISTRY_WRITERS',
        `The client ${toHex(id)} may use only one of ${other.name} and ${name}, which would share a keyset; create a keyset for ${name}.`,
      )
    }
  }
}
