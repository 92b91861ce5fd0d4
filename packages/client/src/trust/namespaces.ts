/**
 * Checks namespaces, key versions, grants and the rules version in the proven registry, before anything is sealed or
 * sent.
 */
import { equalBytes, errorCode, nearest, PolicyError, toHex } from '@cipherlog/core'
import type { KeyVersion, NamespaceDefinition } from '@cipherlog/format'
import {
  acceptsRangeCircuit,
  checkOperation,
  erasureWithoutKeySince,
  grantsOfCheck,
  grantsOfCount,
  isCount,
  rangeCircuits,
  shownName,
  statisticsNamed,
  writesSince,
} from '@cipherlog/registry'
import type { Connection } from '../transport/connection.ts'
import { quorumRead } from '../transport/quorum-read.ts'
import type { LogView } from './log-view.ts'
import type { OpenLog } from './logs.ts'
import type { ProvenView } from './registry-view.ts'

/** State machines that this SDK writes for. `application` stands for any machine of an application. */
export type MachineName = 'kv' | 'log' | 'counter' | 'tally' | 'vector' | 'poll' | 'application'

export interface ActiveVersion {
  readonly keyset: Uint8Array
  readonly keyEpoch: number
  readonly version: KeyVersion
}

/**
 * Proves the newest registry, for a call whose effect the log does not compare with its key events. One replica could hide the
 * events of the last minute behind an older checkpoint, so a quorum is asked for their number.
 * @param findLogs - returns the serving logs that the call is about.
 */
export async function refreshByQuorum(view: LogView, findLogs: () => Promise<readonly OpenLog[]>): Promise<void> {
  const numberOn = async (connection: Connection): Promise<number> => {
    // A replica catches up with its leader before it denies an envelope, and that request needs no grant.
    await connection.envelope(new Uint8Array(32)).catch((error: unknown) => {
      if (errorCode(error) !== 'ERR_NOT_FOUND') throw error
    })
    return (await connection.status()).registryNumber
  }
  await view.refresh()
  const numbers = await view.logs.unlessEnded(async () =>
    Promise.all((await findLogs()).map((log) => quorumRead(log, 'quorum', numberOn))),
  )
  view.logs.root.replicas.noteSyncedEvent(Math.max(...numbers.flat()))
  await view.catchUp()
}

/**
 * The definition of a namespace.
 * @throws PolicyError `ERR_POLICY_NAMESPACE` if there is none, or if it has another machine.
 */
export async function findNamespace(view: LogView, name: string, machine: MachineName): Promise<NamespaceDefinition> {
  const namespace = await view.find(({ registry }) => registry.namespace(name))
  if (namespace === undefined) {
    if (statisticsNamed(view.current.registry, name).length > 0) throw holdsStatistics(name)
    const near = nearest(
      name,
      view.current.registry.namespaces().map((other) => shownName(other.name)),
    )
    const meant = near === undefined ? '' : `did you mean ${near}? Else `
    const command = machine === 'poll' ? `polls create ${name}` : `namespaces create ${name} --machine ${machine}`
    const how = machine === 'application' ? 'operator.createNamespace()' : `cipherlog ${command}`
    throw new PolicyError(
      'ERR_POLICY_NAMESPACE',
      `The log has no namespace ${name}; ${meant}have an operator create it: \`${how}\`.`,
      { details: { namespace: name, ...(near === undefined ? {} : { nearest: near }) } },
    )
  }
  if (machine === 'application' ? namespace.application === undefined : namespace.machine !== machine) {
    const wanted = machine === 'application' ? 'machine of an application' : machine
    throw new PolicyError(
      'ERR_POLICY_NAMESPACE',
      `The namespace ${name} is a ${namespace.machine}, not a ${wanted}; use the handle for its kind.`,
    )
  }
  return namespace
}

/** The error for a handle of another kind. */
export function holdsStatistics(namespace: string): PolicyError {
  const name = shownName(namespace)
  return new PolicyError(
    'ERR_POLICY_NAMESPACE',
    `The namespace ${name} holds statistics; use \`statistics('${name}', declaration)\`, or \`statistics('${name}')\` with a schema.`,
    { details: { namespace } },
  )
}

/**
 * The key version for new content.
 * @throws PolicyError `ERR_POLICY_KEYSET` if none is active, or if the active one is known to be compromised.
 */
export function activeVersion(view: ProvenView, keyset: Uint8Array): ActiveVersion {
  const { registry } = view
  const keyEpoch = registry.activeEpoch(keyset)
  if (keyEpoch === undefined) {
    throw new PolicyError(
      'ERR_POLICY_KEYSET',
      `The keyset ${toHex(keyset)} has no active version; nothing can be sealed until its readers activate one.`,
    )
  }
  if (usableEpoch(view, keyset) === undefined) {
    throw new PolicyError(
      'ERR_POLICY_KEYSET',
      `Version ${keyEpoch} of keyset ${toHex(keyset)} is compromised; nothing is sealed to it. Wait for the next one.`,
    )
  }
  return { keyset, keyEpoch, version: registry.keyset(keyset)!.versions.get(keyEpoch)!.version }
}

/**
 * The key version that an erasure or a count names. It seals nothing, so from rules 5 on any version will do.
 * @throws PolicyError `ERR_POLICY_KEYSET` under older rules, if the log would reject the erasure.
 */
export function versionForErasure(proven: ProvenView, keyset: Uint8Array): ActiveVersion {
  const { registry, batchRecord } = proven
  const keyEpoch = registry.activeEpoch(keyset)
  if (registry.rulesVersion >= erasureWithoutKeySince) {
    return { keyset, keyEpoch: keyEpoch ?? 1, version: registry.keyset(keyset)!.versions.get(keyEpoch ?? 1)!.version }
  }
  if (keyEpoch !== undefined && registry.acceptsEpoch(keyset, keyEpoch, batchRecord.logTime)) {
    return activeVersion(proven, keyset)
  }
  throw new PolicyError(
    'ERR_POLICY_KEYSET',
    `The keyset ${toHex(keyset)} has no active version, which an erasure needs under rules ${registry.rulesVersion}. Run \`cipherlog keys rotate\` for it, or \`cipherlog cluster rules ${erasureWithoutKeySince}\`, and erase again.`,
    { details: { keyset } },
  )
}

/** The number of the active version, unless that version is known to be compromised. */
export function usableEpoch({ registry, laterEvents }: ProvenView, keyset: Uint8Array): number | undefined {
  const keyEpoch = registry.activeEpoch(keyset)
  const isCompromised = laterEvents.compromisedVersions.some(
    (version) => version.keyEpoch === keyEpoch && equalBytes(version.keyset, keyset),
  )
  return isCompromised ? undefined : keyEpoch
}

/**
 * Checks that the client holds a grant.
 * @throws PolicyError `ERR_POLICY_GRANT`.
 */
export async function checkGrant(view: LogView, client: Uint8Array, namespace: string, op: string): Promise<void> {
  const operations = isCount(op, view.current.registry.namespace(namespace), view.current.registry.rulesVersion)
    ? grantsOfCount
    : op === checkOperation
      ? grantsOfCheck
      : [op]
  const grant = await view.find(({ registry, batchRecord }) =>
    operations.find((each) => registry.grantFor(client, namespace, each, batchRecord.logTime) !== undefined),
  )
  if (grant !== undefined) return
  throw new PolicyError(
    'ERR_POLICY_GRANT',
    `No grant allows this client to ${operations.join(' or ')} in ${shownName(namespace, view.current.registry)}; ask an operator for one.`,
    { details: { namespace, operation: op } },
  )
}

/**
 * @param what - the name of the feature (docs/internals/design.md "Rules have a number"), such as
 *   `erasures`.
 * @throws PolicyError `ERR_POLICY_RULES` if the log follows older rules.
 */
export async function requireRules(view: LogView, since: number, what: string): Promise<void> {
  if (view.current.registry.rulesVersion >= since) return
  // The rules may have been raised since the registry was proven.
  const knows = await view.find(({ registry }) => (registry.rulesVersion >= since ? true : undefined))
  if (knows !== undefined) return
  const { rulesVersion } = view.current.registry
  // A lower number would help only until the next write.
  const rulesNeeded = Math.max(since, writesSince)
  throw new PolicyError(
    'ERR_POLICY_RULES',
    `The log follows rules ${rulesVersion}, which are too old for ${what}; nothing was sent. An operator raises them with: cipherlog cluster rules ${rulesNeeded}`,
    { details: { rulesVersion, rulesNeeded } },
  )
}

/**
 * The check before a write, and before a change that only prepares writes (docs/operating/upgrade.md "Old data").
 * @throws PolicyError `ERR_POLICY_RULES` under rules 1 to 4.
 */
export const requireRulesForWrites = (view: LogView, what = 'writes'): Promise<void> =>
  requireRules(view, writesSince, what)

/** The circuit of a new counter. Undefined if the log accepts none without a set-up. */
export function defaultCircuit(view: LogView): Promise<string | undefined> {
  return view.find(({ registry }) => rangeCircuits.find((id) => acceptsRangeCircuit(registry, id)))
}

/** The usual advice, to create the namespace, would end in a signed erasure of nothing. */
export function unknownForErasure(namespace: string, known: readonly NamespaceDefinition[]): PolicyError {
  const near = nearest(
    namespace,
    known.map(({ name }) => name),
  )
  const meant = near === undefined ? '.' : `; did you mean ${near}?`
  return new PolicyError(
    'ERR_POLICY_NAMESPACE',
    `The log has no namespace ${namespace}${meant} Nothing was erased. Name each namespace separately, as \`cipherlog namespaces list\` shows it.`,
    { details: { namespace, ...(near === undefined ? {} : { nearest: near }) } },
  )
}
