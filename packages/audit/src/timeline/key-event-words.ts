/** Key events in words: who may sign, read and cosign from then on. */
import { toHex } from '@cipherlog/core'
import { suiteNames, type Grant, type KeyOperation, type KeyQuorum, type Suite } from '@cipherlog/format'
import { keyEnds } from '@cipherlog/format/key-rules'
import { shownMachine, shownName } from '@cipherlog/registry'

/** Labels of clients and keysets that earlier events gave, by id in hex. */
export type Labels = ReadonlyMap<string, string>

type Of<Type extends KeyOperation['type']> = Extract<KeyOperation, { type: Type }>
type Words = {
  readonly [Type in KeyOperation['type']]: (operation: Of<Type>, nameOf: (id: Uint8Array) => string) => string
}

const words: Words = {
  addClient: ({ client, label, grants, reader, replaces }, nameOf) =>
    `Adds the client ${label === undefined ? nameOf(client) : quoted(label)}${reader === undefined ? '' : ', who may also read'}. It may ${listOf(grants.map(grantInWords), 'do nothing yet')}.${replaces === undefined ? '' : ` It is the successor of ${nameOf(replaces)}.`}`,
  setGrants: ({ client, grants }, nameOf) =>
    `Changes what ${nameOf(client)} may do: ${listOf(grants.map(grantInWords), 'nothing')}.`,
  revokeClient: ({ client, reason }, nameOf) => `Revokes ${nameOf(client)}${because(reason)}`,
  createKeyset: ({ keyset, label, suite, members, version }, nameOf) =>
    `Creates the keyset ${label === undefined ? nameOf(keyset) : quoted(label)} for ${count(members.length, version.trustees === undefined ? 'reader' : 'trustee')} (${suiteNames[suite as Suite]}).`,
  addKeyVersion: ({ keyset, keyEpoch }, nameOf) => `Prepares key version ${keyEpoch} of ${nameOf(keyset)}.`,
  activateKeyVersion: ({ keyset, keyEpoch }, nameOf) =>
    `Activates key version ${keyEpoch} of ${nameOf(keyset)}. Writers seal with it from now on.`,
  compromiseKeyVersion: ({ keyset, keyEpoch, reason }, nameOf) =>
    `Marks key version ${keyEpoch} of ${nameOf(keyset)} as compromised${because(reason)}`,
  createNamespace: ({ name, machine, keyset, permanentMs }, nameOf) =>
    `Creates the namespace ${shownName(name)} (${shownMachine({ name, machine })}), sealed for ${nameOf(keyset)}.${permanentMs === undefined ? '' : ` Each event is permanent for ${days(permanentMs)}.`}`,
  cosignerSet: ({ set }) => `Changes the replicas: ${set.quorum} of ${set.members.length} must sign each checkpoint.`,
  setRules: ({ rulesVersion, circuits = [] }) =>
    `Sets rules ${rulesVersion}${circuits.length === 0 ? '' : `, and accepts ${listOf(circuits.map(({ id }) => id))}`}.`,
  nodes: ({ listed = [], retired = [] }) =>
    `Changes the list of nodes: ${count(listed.length, 'node')} new, ${retired.length} retired.`,
  groups: ({ membersMin }) => `Keeps the data in groups with at least ${count(membersMin, 'member')} each.`,
  announceBackup: () => 'Announces a backup.',
  backup: () => 'Marks the moment of a backup.',
  restoreGroup: ({ members }) => `Restores a group that lost its majority, on ${count(members.length, 'node')}.`,
  listErasures: ({ erasures: { names, subjects } }) =>
    `Lists ${count(names.length + subjects.length, 'erasure')} for a group that is being restored.`,
  addReader: ({ keyset, reader }, nameOf) => `Adds the reader ${nameOf(reader.signingKey)} to ${nameOf(keyset)}.`,
  setOperators: ({ operators }) => `Replaces the operators: ${quorumInWords(operators)} must sign.`,
  announceOperators: ({ operators }) =>
    `The recovery keys announce new operators: ${quorumInWords(operators)}. The current operators can refuse them.`,
  refuseOperators: ({ reason }) => `Refuses the operators that were announced${because(reason)}`,
  setRetention: ({ namespace, retention: { keepMs } }) =>
    keepMs === undefined
      ? `Keeps everything in ${namespace} from now on.`
      : `Expires replaced records of ${namespace} after ${days(keepMs)}.`,
  extendPermanence: ({ namespace, permanentMs }) =>
    `Extends the term of the permanent log ${namespace} to ${days(permanentMs)}.`,
  declare: (operation) => {
    const flags = (['subjects', 'partitions', 'expiry'] as const).filter((each) => operation[each])
    return `Declares that ${operation.namespace} has ${new Intl.ListFormat('en-GB').format(flags) || 'no subjects, partitions or expiry'}.`
  },
  setIndexes: ({ namespace, definitions, replaces }) => {
    if (definitions !== undefined) return `Changes the indexes of ${namespace}.`
    return replaces === 0 ? `Prepares ${namespace} for indexes.` : `Leaves ${namespace} without indexes.`
  },
  changeClientKey: ({ client }, nameOf) => `Gives ${nameOf(client)} a new signing key.`,
  setKeyRules: ({ keyset, rotateAfterMs }, nameOf) =>
    rotateAfterMs === undefined
      ? `Sets key rules for ${nameOf(keyset)}, without rotation by age.`
      : `Makes each key version of ${nameOf(keyset)} due for rotation after ${days(rotateAfterMs)}.`,
  endKeyVersion: ({ keyset, keyEpoch, to }, nameOf) =>
    to === keyEnds.decryptOnly
      ? `Lets readers of ${nameOf(keyset)} use key version ${keyEpoch} again.`
      : `Ends key version ${keyEpoch} of ${nameOf(keyset)}: it is ${to === keyEnds.retired ? 'retired' : 'destroyed'}.`,
  replaceNameKey: ({ version }) => `Blinds names with version ${version} of the name key from now on.`,
}

/** One or two sentences. */
export function keyEventInWords(operation: KeyOperation, labels: Labels): string {
  return keyEventNaming(operation, (id) => nameIn(labels, toHex(id)))
}

/** As {@link keyEventInWords}, with a function that names clients and keysets. */
export function keyEventNaming(operation: KeyOperation, nameOf: (id: Uint8Array) => string): string {
  const say = words[operation.type] as (operation: KeyOperation, name: typeof nameOf) => string
  return say(operation, nameOf)
}

/** The label of an id, else its first digits. */
export function nameIn(labels: Labels, id: string): string {
  const label = labels.get(id)
  return label === undefined ? id.slice(0, 8) : quoted(label)
}

/** The label that an event gives, with the id in hex. */
export function labelIn(operation: KeyOperation): readonly [id: string, label: string] | undefined {
  if (operation.type === 'addClient' && operation.label !== undefined) return [toHex(operation.client), operation.label]
  if (operation.type === 'createKeyset' && operation.label !== undefined)
    return [toHex(operation.keyset), operation.label]
  return undefined
}

function grantInWords({ namespaces, operations }: Grant): string {
  const where = namespaces === '*' ? 'everywhere' : `in ${shownName(namespaces)}`
  return `${listOf(operations)} ${where}`
}

const quorumInWords = ({ threshold, keys }: KeyQuorum): string => `${threshold} of ${keys.length}`
const because = (reason: string): string => (reason.trim() === '' ? '.' : `: ${quoted(reason)}.`)
/** Labels and reasons come from the log. Control characters could reverse the direction of the text around them. */
const quoted = (text: string): string => `“${text.replaceAll(/[\p{C}\p{Zl}\p{Zp}]/gu, '·')}”`
const count = (number: number, what: string): string => `${number} ${what}${number === 1 ? '' : 's'}`

function listOf(parts: readonly string[], none = ''): string {
  return parts.length === 0 ? none : new Intl.ListFormat('en').format(parts)
}

function days(ms: number): string {
  if (ms === 0) return 'no time'
  const [unit, length] = (
    [
      ['day', 86_400_000],
      ['hour', 3_600_000],
      ['minute', 60_000],
    ] as const
  ).find(([, length]) => ms >= length) ?? ['second', 1000]
  return count(Math.round(ms / length), unit)
}
