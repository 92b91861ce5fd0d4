/** Finds clients, namespaces, nodes and groups by what a person types: an id, a label or a node number. */
import type { Cipherlog } from '@cipherlog/client'
import type { HistoryTarget } from '@cipherlog/client/has-history'
import { nodeNumbered, type NodeFiles } from '@cipherlog/cluster/layout'
import { UsageError } from '@cipherlog/common/exit-codes'
import { CipherlogError, namedLike, PolicyError, toHex } from '@cipherlog/core'
import type { GroupInfo } from '@cipherlog/operator'
import { resolveName, shownMachine, shownName } from '@cipherlog/registry/statistics-names'
import { id, integer } from '../arguments/arguments.ts'
import type { Context } from './context.ts'
import { withAnonymousClient } from './session.ts'

/**
 * @param orRevoked - if no active client has the label, finds the one that was revoked last.
 * @throws CipherlogError `ERR_REGISTRY_UNKNOWN`; UsageError if several clients have the label
 */
export async function clientNamed(context: Context, text: string, orRevoked = false): Promise<Uint8Array> {
  const [client, ...successors] = await lineNamed(context, text, orRevoked)
  if (successors.length === 0) return client
  throw new UsageError(
    `The secret of ${text} is being replaced; name the old one or a new one by its id: ${[client, ...successors].map(toHex).join(', ')}.`,
  )
}

/** For past writes, whose writer may have been replaced since under the same label. Errors are those of {@link clientNamed}. */
export async function pastClientNamed(context: Context, text: string): Promise<Uint8Array> {
  const clients = await withAnonymousClient(context, ({ view }) => Promise.resolve(view.current.registry.clients()))
  const named = namedLike(clients, text, ({ label }) => label)
  if (named.length <= 1) return clientNamed(context, text, true)
  const ids = named.map(({ id, revoked }) => `${toHex(id)} (${revoked === undefined ? 'active' : 'revoked'})`)
  throw new UsageError(`${named.length} clients have had the label ${text}; name each by its id: ${ids.join(', ')}.`)
}

/** As {@link clientNamed}, but a label may also name a client and its active successors, the oldest first. */
export async function lineNamed(
  context: Context,
  text: string,
  orRevoked = false,
): Promise<[Uint8Array, ...Uint8Array[]]> {
  if (/^[0-9a-fA-F]{32}$/.test(text)) return [id(text, 'client')]
  const clients = await withAnonymousClient(context, ({ view }) => Promise.resolve(view.current.registry.clients()))
  const named = namedLike(
    clients.filter(({ revoked }) => revoked === undefined),
    text,
    ({ label }) => label,
  )
  if (new Set(named.map((client) => toHex(client.firstOfLine ?? client.id))).size > 1) {
    const ids = named.map((client) => toHex(client.id)).join(', ')
    throw new UsageError(`${named.length} clients have the label ${text}; name one by its id: ${ids}.`)
  }
  if (named.length === 0) {
    const [last] = namedLike(clients, text, ({ label }) => label).sort((a, b) => b.revoked!.number - a.revoked!.number)
    if (orRevoked && last !== undefined) return [last.id]
    throw new CipherlogError('ERR_REGISTRY_UNKNOWN', `No active client has the label ${text}; see \`clients list\`.`)
  }
  return [named[0]!.id, ...named.slice(1).map((client) => client.id)]
}

const usageOf: Readonly<Record<string, (namespace: string) => string>> = {
  kv: (name) => `Read it with \`cipherlog get ${name} NAME\`, and write with \`cipherlog put\`.`,
  log: (name) => `Read it with \`cipherlog log --namespace ${name}\`, and write with \`cipherlog append\`.`,
  counter: (name) => `Read it with \`cipherlog read ${name}\`, and write with \`cipherlog add ${name} 1999\`.`,
  poll: (name) => `Vote with \`cipherlog polls vote ${name}\`, and see \`cipherlog polls result ${name}\`.`,
  statistics: (name) =>
    `Read them with \`cipherlog read ${name} --schema FILE\`, and add rows with \`cipherlog import ${name} ROWS --schema FILE\`.`,
  vector: (name) => `Read it with \`cipherlog read ${name}\`, and write with \`cipherlog add ${name} '[1,2,3]'\`.`,
}

/**
 * The SDK refuses a namespace of another type too, but its advice is about handles, not commands.
 * @throws PolicyError `ERR_POLICY_NAMESPACE`
 */
export function requireMachine({ view }: Cipherlog, name: string, wanted: string): void {
  const { registry } = view.current
  const namespace = registry.namespace(resolveName(registry, name)[0]!)
  const machine = namespace === undefined ? wanted : shownMachine(namespace)
  const usage = machine === wanted ? undefined : usageOf[machine]?.(shownName(name, registry))
  if (usage === undefined) return
  const is = machine === 'statistics' ? 'holds statistics, and is' : `is a ${machine},`
  throw new PolicyError('ERR_POLICY_NAMESPACE', `The namespace ${name} ${is} not a ${wanted}. ${usage}`)
}

const isPeerId = (name: string): boolean => /^[0-9a-f]{32}$/.test(name)

/** The files of a node here. */
export function nodeHere({ directory }: Context, name: string): Promise<NodeFiles> {
  if (isPeerId(name)) {
    throw new UsageError(
      `Name a local node by its number, or give --member if ${name} runs on another host. If its keys are lost too, remove the node and add another.`,
    )
  }
  return nodeNumbered(directory, integer(1, 99)(name))
}

export async function peerIdNamed(context: Context, name: string): Promise<string> {
  if (isPeerId(name)) return name
  const { peerIdOf } = await import('@cipherlog/cluster/node-files')
  return peerIdOf(await nodeHere(context, name))
}

/** All groups, also those that have ended. The operator's part of the SDK is loaded only now. */
export async function listGroups(log: Cipherlog): Promise<GroupInfo[]> {
  return (await import('@cipherlog/operator')).listGroups(log)
}

/** Whether none of the targets ever had data. It is false for a client that may not look. */
export async function lacksHistory(log: Cipherlog, targets: readonly HistoryTarget[]): Promise<boolean> {
  const [{ Cipherlog }, { hasHistory }] = await Promise.all([
    import('@cipherlog/client'),
    import('@cipherlog/client/has-history'),
  ])
  return (await hasHistory(Cipherlog.contextOf(log), targets)) === false
}
