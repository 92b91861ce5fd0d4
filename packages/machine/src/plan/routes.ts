/**
 * Finds grant, namespace, machine and key version for a command in the registry. Nearly all commands need the same, so
 * the last result is kept.
 *
 * Names are blinded with the current name key (docs/reference/protocol.md "Name keys"). A value under an earlier name
 * key can be read and erased, but never changes again.
 */
import { equalBytes } from '@cipherlog/core'
import type { CommandArguments, CommandHead, Grant, NamespaceDefinition } from '@cipherlog/format'
import { nameKeyVersionOf } from '@cipherlog/format/name-key'
import {
  erasureWithoutKeySince,
  grantsOfCheck,
  grantsOfClaim,
  grantsOfCount,
  isCheck,
  isClaim,
  isCount,
  transactOperation,
  type NamespaceIndexes,
  type Registry,
} from '@cipherlog/registry'
import { eraseOperation, isErasure } from '../state/erasures.ts'
import type { Machines } from '../machines/built-in.ts'
import type { StateMachine } from '../machines/state-machine.ts'
import type { VersionUses } from '../state/version-uses.ts'

export interface Route {
  readonly namespace: NamespaceDefinition | undefined
  /** The client's grant for this operation. */
  readonly grant: Grant | undefined
  /** Undefined if there is no such namespace, or if this software lacks its machine. */
  readonly machine: StateMachine | undefined
  /**
   * Whether the client holds such a grant in every namespace of the keyset. The erasure of a subject concerns all of
   * them. False for other operations.
   */
  readonly coversKeyset: boolean
  /** Whether the client may lock keys of the namespace. False outside a transaction. */
  readonly mayLock: boolean
  /** Whether commands under the head's key version may be applied. */
  readonly acceptsEpoch: boolean
  readonly indexes: NamespaceIndexes | undefined
}

interface RouteOptions {
  readonly registry: Registry
  readonly machines: Machines
  readonly versionUses: VersionUses
  readonly client: Uint8Array
  readonly logTime: number
  /** Whether the bundle is the part of a transaction. */
  readonly isPart: boolean
}

export class Routes {
  readonly #options: RouteOptions
  #last: { readonly head: CommandHead; readonly route: Route } | undefined

  constructor(options: RouteOptions) {
    this.#options = options
  }

  of(head: CommandHead): Route {
    if (this.#last !== undefined && haveSameRoute(this.#last.head, head)) return this.#last.route
    const { registry, machines, versionUses, client, logTime, isPart } = this.#options
    const namespace = registry.namespace(head.namespace)
    const grantFor = (op: string) => registry.grantFor(client, head.namespace, op, logTime)
    const { rulesVersion } = registry
    const claims = isClaim(head.op, namespace, rulesVersion)
    const counts = isCount(head.op, namespace, rulesVersion)
    const checks = isCheck(head.op, namespace, rulesVersion)
    const operations = claims ? grantsOfClaim : counts ? grantsOfCount : checks ? grantsOfCheck : [head.op]
    // These seal nothing, so a revoked or ended key version must not stop them.
    const needsNoKey =
      claims || counts || (rulesVersion >= erasureWithoutKeySince && isErasure(head, namespace, rulesVersion))
    const route = {
      namespace,
      grant: operations.map(grantFor).find((grant) => grant !== undefined),
      coversKeyset:
        head.op === eraseOperation &&
        registry
          .namespaces()
          .filter(({ keyset }) => equalBytes(keyset, head.keyset))
          .every(({ name }) => registry.grantFor(client, name, head.op, logTime) !== undefined),
      mayLock: isPart && grantFor(transactOperation) !== undefined,
      indexes: registry.indexesOf(head.namespace),
      machine: namespace && machines.find(namespace),
      acceptsEpoch: needsNoKey
        ? registry.keyset(head.keyset)?.versions.has(head.keyEpoch) === true
        : registry.acceptsEpoch(head.keyset, head.keyEpoch, logTime) &&
          !versionUses.hasEnded(head.keyset, head.keyEpoch),
    }
    this.#last = { head, route }
    return route
  }
}

function haveSameRoute(a: CommandHead, b: CommandHead): boolean {
  return a.namespace === b.namespace && a.op === b.op && a.keyEpoch === b.keyEpoch && equalBytes(a.keyset, b.keyset)
}

/**
 * Whether an older value of a name may be stored under an earlier name key. The newest value then leaves a record when
 * it is removed.
 */
export function hasEarlierNames(
  registry: Pick<Registry, 'nameKeysOf'>,
  namespace: Pick<NamespaceDefinition, 'name' | 'ordered'> | undefined,
): boolean {
  if (namespace === undefined || namespace.ordered === true) return false
  const versions = registry.nameKeysOf(namespace.name)
  return versions !== undefined && versions.first < versions.current
}

/** Whether a command was made for other indexes than its namespace has. A write without them would leave them incomplete. */
export function hasOtherIndexes(
  { namespace, op }: CommandHead,
  args: CommandArguments | undefined,
  { indexes }: Route,
): boolean {
  if (args?.indexes !== undefined) return args.indexes !== indexes?.eventNumber
  return indexes?.definitions !== undefined && namespace === indexes.namespace && (op === 'put' || op === 'delete')
}

/** Whether a command for a state machine blinds its name with another name key than the current one. */
export function hasOtherNameKey(
  registry: Pick<Registry, 'nameKeysOf'>,
  { key, op }: CommandHead,
  { namespace, machine }: Route,
): boolean {
  // Erasures and moved sums are not operations of a machine.
  if (namespace === undefined || namespace.ordered === true || namespace.application !== undefined) return false
  if (key === undefined || machine?.operations.includes(op) !== true) return false
  const [versions, version] = [registry.nameKeysOf(namespace.name), nameKeyVersionOf(key)]
  return versions !== undefined && version !== undefined && version !== versions.current
}
