/**
 * Finds where the keys differ from the grants, and the command that mends each difference.
 *
 * Invariant: a command contains only ids and names of namespaces. A label could carry words for the shell.
 */
import { toHex } from '@cipherlog/core'
import { allowsKey, shownName } from '../model/statistics-names.ts'
import type { ClientEntry } from '../registry-state.ts'
import type { Registry } from '../registry.ts'
import { isMarkedAsKit, operatorKeysInKit } from './kits.ts'
import { accessOf, type NamespaceAccess, type Opener } from './openers.ts'

export interface Difference {
  readonly code:
    | 'revoked-client-reads'
    | 'reader-without-grant'
    | 'reader-in-grace'
    | 'keyset-shared'
    | 'kit-of-former-operator'
    | 'reader-without-client'
    | 'grant-without-key'
  /** `warning`: somebody reads without the right. `info`: the difference may be intended. */
  readonly severity: 'warning' | 'info'
  /** Names the reader, and the keyset if the difference is about one. */
  readonly subject: string
  readonly client: Uint8Array | undefined
  readonly namespaces: readonly string[]
  /** A sentence without capital and full stop, as is `action`. It begins with a noun. */
  readonly says: string
  readonly action: string
  /** The command in `action`. */
  readonly command: string
}

/** The namespaces of one keyset. */
type Sharing = readonly NamespaceAccess[]
type Advice = Pick<Difference, 'code' | 'severity' | 'says' | 'action' | 'command'>

/** The warnings come first. @param logTime - as for {@link accessOf}. */
export function differencesOf(registry: Registry, logTime: number): Difference[] {
  // A companion has the keyset and the grants of its namespace.
  const access = accessOf(registry, logTime).filter(
    ({ namespace }) => registry.indexesOf(namespace)?.companion !== namespace,
  )
  const keysets = new Map<string, NamespaceAccess[]>()
  for (const each of access) keysets.set(toHex(each.keyset), [...(keysets.get(toHex(each.keyset)) ?? []), each])
  const active = registry.clients().filter(({ reader, revoked }) => reader !== undefined && revoked === undefined)
  const readers = active.filter((client) => !isMarkedAsKit(client))
  const all = [
    ...active.filter(isMarkedAsKit).flatMap((kit) => formerKit(registry, kit, access)),
    ...[...keysets.values()].flatMap((sharing) => [
      ...sharing[0]!.openers.flatMap((_, index) => surplusKey(registry, sharing, index)),
      ...readers.flatMap((client) => missingKey(registry, sharing, client, logTime)),
    ]),
  ]
  const signing = registry.operators.threshold > 1 ? ' (several operators must sign, so add --request FILE)' : ''
  return ['warning', 'info'].flatMap((wanted) =>
    all.filter(({ severity }) => severity === wanted).map((each) => ({ ...each, action: each.action + signing })),
  )
}

function formerKit(registry: Registry, kit: ClientEntry, access: Sharing): Difference[] {
  const { quorum, recovery } = registry.operatorSet
  const held = operatorKeysInKit(kit)
  const hasOperator = quorum.keys.some((key) => held.includes(toHex(key)))
  const known = [...quorum.keys, ...(recovery?.keys.keys ?? [])].map(toHex)
  if (hasOperator && held.every((key) => known.includes(key))) return []
  const namespaces = access
    .filter(({ openers }) => openers.some(({ client }) => client === kit))
    .map(({ namespace }) => namespace)
  const command = `cipherlog clients revoke ${toHex(kit.id)} --reason former-operator`
  // An operator who has replaced a key, and then brought the kit up to date, has both keys in it.
  const holds = hasOperator ? 'also holds the key of a former operator' : 'holds no key of a current operator'
  return [
    {
      code: 'kit-of-former-operator',
      severity: hasOperator ? 'info' : 'warning',
      subject: `client ${toHex(kit.id)}`,
      client: kit.id,
      namespaces,
      says: `the recovery kit ${nameOfClient(kit)} ${holds}, and opens new values of ${listed(shown(registry, namespaces)) || 'later namespaces'}`,
      action: `${hasOperator ? '' : 'if its owner has a new key, have them run `cipherlog kit create FILE`; '}if its owner has left, run \`${command}\``,
      command,
    },
  ]
}

/** @param index - of an opener. The namespaces of a keyset have the same openers in the same order. */
function surplusKey(registry: Registry, sharing: Sharing, index: number): Difference[] {
  const beyond = sharing.filter(({ openers }) => !openers[index]!.isGranted)
  if (beyond.length === 0) return []
  const { keyset, openers } = beyond[0]!
  const opener = openers[index]!
  const { client, reader, why } = opener
  if (why === 'kit' && client!.revoked === undefined) return []
  const namespaces = beyond.map(({ namespace }) => namespace)
  const isNeeded = !openers.some(
    (other) =>
      other.reader !== reader &&
      other.why !== 'kit' &&
      other.graceUntilMax === undefined &&
      other.client?.revoked === undefined,
  )
  // No command could replace the only reader, and no client names it, so no grant is at stake.
  if (client === undefined && isNeeded) return []
  const subject = `reader ${reader} of keyset ${toHex(keyset)}`
  return [{ subject, client: client?.id, namespaces, ...adviceOn(opener, shown(registry, namespaces), isNeeded) }]
}

/** @param isNeeded - no other reader could make the next key version. */
function adviceOn({ client, reader, why, graceUntilMax }: Opener, names: readonly string[], isNeeded: boolean): Advice {
  const who = client === undefined ? `the reader ${reader}` : `the client ${nameOfClient(client)}`
  const opens = `opens new values of ${listed(names)}`
  const rotate = (code: Advice['code'], says: string, without?: string): Advice => {
    const command = `cipherlog keys rotate ${names[0]} --grace 0s${without === undefined ? '' : ` --without ${without}`}`
    return { code, severity: 'warning', says, action: `as a reader who stays, run \`${command}\``, command }
  }
  if (graceUntilMax !== undefined) {
    const until = new Date(graceUntilMax).toISOString()
    return rotate(
      'reader-in-grace',
      `${who} ${opens} that are written under a replaced key, until ${until} at the latest`,
    )
  }
  if (client === undefined) {
    const advice = rotate('reader-without-client', `${who} belongs to no client, and ${opens}`, reader)
    return { ...advice, severity: 'info', action: `if you do not know it, ${advice.action}` }
  }
  if (client.revoked !== undefined) return rotate('revoked-client-reads', `${who} is revoked, but ${opens}`)
  const says = `${who} ${opens} without a grant to read them`
  const command = grantCommand(client, names)
  if (why === 'shared-keyset') {
    return {
      code: 'keyset-shared',
      severity: 'warning',
      says: `${says}, because a namespace that it may read has the same keyset`,
      action: `take away its grants to read that keyset, or allow it with \`${command}\``,
      command,
    }
  }
  if (!isNeeded) {
    const advice = rotate('reader-without-grant', says, toHex(client.id))
    if (client.grants.length > 0) return advice
    // A restore brings later readers back like this, among them the successor of the operator's own client.
    const grant = `cipherlog clients grant ${toHex(client.id)} --grant PATTERN`
    const action = `if it has lost its grants in a restore, give them again with \`cipherlog apply\` for a client of a schema, or with \`${grant}\`; otherwise, ${advice.action}`
    return { ...advice, action }
  }
  const action = `it is their only reader, so add another one first, or allow it with \`${command}\``
  return { code: 'reader-without-grant', severity: 'info', says, action, command }
}

/** A client without reader keys is not reported: most writers have the grant `read`, which then only lets them fetch ciphertext. */
function missingKey(registry: Registry, sharing: Sharing, client: ClientEntry, logTime: number): Difference[] {
  const { keyset, openers } = sharing[0]!
  const hasKey = openers.some((opener) => opener.client === client && opener.graceUntilMax === undefined)
  if (hasKey || registry.keyset(keyset)!.current.version.trustees !== undefined) return []
  const namespaces = sharing
    .map(({ namespace }) => namespace)
    .filter((namespace) => allowsKey(registry, client.grants, namespace, logTime))
  if (namespaces.length === 0) return []
  const beyond = sharing.map(({ namespace }) => namespace).filter((namespace) => !namespaces.includes(namespace))
  const command = `${grantCommand(client, shown(registry, namespaces.slice(0, 1)))} --read${beyond.length > 0 ? ' --yes' : ''}`
  const condition =
    beyond.length > 0 ? `if it may also open ${listed(shown(registry, beyond))} with the same key, ` : ''
  return [
    {
      code: 'grant-without-key',
      severity: 'info',
      subject: `client ${toHex(client.id)} and keyset ${toHex(keyset)}`,
      client: client.id,
      namespaces,
      says: `the client ${nameOfClient(client)} may read ${listed(shown(registry, namespaces))}, but has no key to decrypt new values`,
      action: `${condition}have a reader run \`${command}\``,
      command,
    },
  ]
}

const shown = (registry: Registry, names: readonly string[]): string[] => names.map((name) => shownName(name, registry))

const grantCommand = ({ id }: ClientEntry, namespaces: readonly string[]): string =>
  `cipherlog clients grant ${toHex(id)} --add ${namespaces.map((name) => `--grant ${name}:read`).join(' ')}`

export const nameOfClient = ({ id, label }: ClientEntry): string => label?.replaceAll(/\s/g, ' ') ?? toHex(id)

const namesMax = 10
function listed(names: readonly string[]): string {
  const more = names.length > namesMax ? ` and ${names.length - namesMax} more` : ''
  return names.slice(0, namesMax).join(', ') + more
}
