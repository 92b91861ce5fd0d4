/** Turns statistics into the namespace that stores them, and keeps one name from meaning two things. */
import { statisticsNamespace, type EventSender } from '@cipherlog/client/internal'
import { RefusedError } from '@cipherlog/core'
import type { NamespaceDefinition } from '@cipherlog/format'
import { declaredNameOf, statisticsNamed, type Registry } from '@cipherlog/registry'
import { checkOptions } from '@cipherlog/value/arguments'
import type { WantedNamespace } from './namespaces.ts'

/** The definition as the log stores it. @throws TypeError, RangeError on a wrong declaration, or on one that does not fit. */
export function storedDefinitionOf({ statistics, ...wanted }: WantedNamespace): WantedNamespace {
  const { name, machine, application } = wanted
  // An application may call its own machine `statistics`.
  if (statistics === undefined && (machine !== 'statistics' || application !== undefined)) return wanted
  if (statistics === undefined || machine !== 'statistics')
    throw new TypeError('the machine statistics and the option statistics, with their declaration, belong together')
  checkOptions('ensureNamespace', wanted, {
    name: ['string'],
    machine: ['string'],
    keyset: ['Uint8Array'],
    readPolicy: ['number'],
  })
  return { ...wanted, ...statisticsNamespace(name, statistics) }
}

/**
 * Gives the grants that name future statistics their stored name, which alone means something to replicas. It comes before the
 * creation, so that a repeated call finishes it, and so that the first key includes these readers.
 */
export async function resolveEarlyGrants(events: EventSender, wanted: WantedNamespace): Promise<void> {
  const name = declaredNameOf(wanted)
  if (name === undefined) return
  requireFreeName(events.registry, wanted)
  for (const { id: client, grants: before, revoked } of events.registry.clients()) {
    if (revoked !== undefined || !before.some(({ namespaces }) => namespaces === name)) continue
    await events.submit(
      async () => {
        await events.log.view.fresh()
        const grants = events.registry
          .client(client)!
          .grants.map((grant) => (grant.namespaces === name ? { ...grant, namespaces: wanted.name } : grant))
        return { type: 'setGrants', client, grants }
      },
      { inGroups: false },
    )
  }
}

/**
 * The log would accept such a namespace, and could never remove it. A second declaration would fail each read of the first.
 * @throws RefusedError `ERR_REGISTRY_ID_USED` if a new namespace would share its declared name with another.
 */
export function requireFreeName(registry: Registry, wanted: Pick<NamespaceDefinition, 'name' | 'machine'>): void {
  const name = declaredNameOf(wanted) ?? wanted.name
  const others = [registry.namespace(name), ...statisticsNamed(registry, name)]
  const other = others.find((each) => each !== undefined && each.name !== wanted.name)
  if (other === undefined) return
  const exists =
    other.name === name
      ? `The namespace ${name} exists, and is a ${other.machine}.`
      : `The statistics ${name} exist${name === wanted.name ? '' : ' with another declaration'}.`
  throw new RefusedError(
    'ERR_REGISTRY_ID_USED',
    `${exists} A definition is permanent, so give the present one or choose another name.`,
    { details: { namespace: name, fields: [other.name === name || name === wanted.name ? 'machine' : 'statistics'] } },
  )
}
