/** Plans the declared clients. `KeyChange` says which keys follow from their grants, and the operator's calls change them. */
import type { Cipherlog, Keyring } from '@cipherlog/client'
import { CipherlogError, equalBytes, toHex } from '@cipherlog/core'
import type { Grant } from '@cipherlog/format'
import { formatGrant } from '@cipherlog/format/grant-operations'
import { keyEnds } from '@cipherlog/format/key-rules'
import { KeyChange, logTimeOf } from '@cipherlog/operator/access'
import { findSecret } from '@cipherlog/operator/schema'
import { allowsKey, covers, resolveGrants, shownName, successorsSince, type ClientEntry } from '@cipherlog/registry'
import { isMarkedAsKit } from '@cipherlog/registry/access'
import { allows } from '../schema/rights.ts'
import { impossible, type Task } from './step.ts'

interface Wanted {
  readonly label: string
  readonly grants: readonly Grant[]
  /** The client's own keyring, if the caller has it. */
  readonly keyring: Keyring | undefined
}

export async function planClient(log: Cipherlog, given: Wanted): Promise<Task[]> {
  // The grants may name statistics that the schema does not declare.
  const wanted = { ...given, grants: resolveGrants(log.view.current.registry, given.grants) }
  let clients: ClientEntry[]
  try {
    clients = findClients(log, wanted)
  } catch (error) {
    return [impossible('set-grants', wanted.label, error)]
  }
  if (clients.length < 2) return planOne(log, wanted, clients[0])
  const held = wanted.keyring?.identity(log.cluster)?.client
  const tasks: Task[] = []
  for (const client of clients) {
    const keyring = held !== undefined && equalBytes(held, client.id) ? wanted.keyring : undefined
    const which = client === clients.at(-1) ? 'This concerns its new secret.' : 'This concerns its old secret.'
    for (const task of await planOne(log, { ...wanted, keyring }, client))
      tasks.push({ ...task, message: `${task.message} ${which}` })
  }
  return tasks
}

async function planOne(log: Cipherlog, wanted: Wanted, client: ClientEntry | undefined): Promise<Task[]> {
  const { label: target, grants, keyring } = wanted
  let change: KeyChange
  try {
    change = new KeyChange(log, {
      client: client?.id ?? new Uint8Array(16),
      named: grants,
      add: false,
      read: readsAny(grants),
    })
  } catch (error) {
    return [impossible('set-grants', target, error)]
  }
  const named = withShownNames([...grants, ...(client?.grants ?? [])], change)
  if (client === undefined) return [planAddition(log, wanted, change, named)]
  const steps = planGrants(log, client, wanted, change, named)
  const older = { action: 'give-older-keys', target } as const
  if (keyring === undefined) {
    for (const { message, namespaces } of await change.closedData()) {
      const writesUnopened = namespaces.filter((name) => allows(grants, name, 'put') || allows(grants, name, 'delete'))
      steps.push({ ...older, risk: 'manual', message, writesUnopened })
    }
  } else if (await lacksKeys(log, keyring, grants)) {
    const message = `Add the keys of older data to the keyring of ${target}.`
    // An invitation adds to the present grants.
    steps.push({
      ...older,
      risk: 'safe',
      message,
      eventsMax: 0,
      run: inviting(log, keyring, target, [], change.openedBeyond.length > 0),
    })
  }
  return steps
}

const readsAny = (grants: readonly Grant[]): boolean => grants.some(({ operations }) => operations.includes('read'))

/**
 * The active clients with a label, the oldest first. There are several while a secret is being replaced.
 * @throws RangeError unless the label clearly means a new client, or those that a schema may change.
 */
function findClients({ view, identity, cluster }: Cipherlog, { label, keyring }: Wanted): ClientEntry[] {
  const { registry } = view.current
  const clients = registry.clients().filter((each) => each.label === label && each.revoked === undefined)
  if (new Set(clients.map(({ id }) => toHex(registry.firstOfLine(id)))).size > 1)
    throw new RangeError('several active clients have this label; revoke all but one')
  if (clients.some((each) => isMarkedAsKit(each) || (identity !== undefined && equalBytes(each.id, identity.client))))
    throw new RangeError('this is the label of your own client, or of a recovery kit; choose another name')
  const held = keyring?.of('client', cluster)[0]
  const holder = held && registry.client(held.client)
  if (keyring === undefined || (holder === undefined ? clients.length === 0 : clients.includes(holder))) return clients
  const remedy =
    registry.rulesVersion >= successorsSince
      ? `make a new one with \`cipherlog clients replace ${label} --out FILE\``
      : `run \`cipherlog clients revoke ${label} --reason new-secret\` to make room for a new one, which stops the programs that use the old one`
  throw new RangeError(
    clients.length === 0
      ? 'its keyring belongs to a revoked or another client; give an empty one'
      : `this client exists, and its keys are not here. Use its secret, or ${remedy}`,
  )
}

const sentence = (start: string, items: readonly string[]): string =>
  items.length === 0 ? '' : ` ${start} ${items.join('; ')}.`

type Named = (message: string) => string

/** Shows statistics by their declared name. Two declarations of one name keep their hashes, or a client would get what it loses. */
function withShownNames(grants: readonly Grant[], { opened, openedBeyond, surplus }: KeyChange): Named {
  const stored = new Set([
    ...[...grants, ...surplus].flatMap(({ namespaces }) => namespaces),
    ...opened,
    ...openedBeyond,
  ])
  const alone = [...Map.groupBy(stored, (name) => shownName(name))].filter(([, { length }]) => length === 1)
  return (message) => alone.reduce((text, [shown, [name]]) => text.replaceAll(name!, shown), message)
}

const sharedKeysOf = (change: KeyChange): string =>
  sentence('Through a shared key, it can also decrypt', change.openedBeyond)

function planAddition(log: Cipherlog, { label, grants, keyring }: Wanted, change: KeyChange, named: Named): Task {
  const step = { action: 'add-client', target: label } as const
  const rights = named(sentence('It gets', grants.map(describe)) + sharedKeysOf(change))
  if (keyring === undefined) {
    return {
      ...step,
      risk: 'manual',
      message: `Add the client ${label} with \`cipherlog apply FILE --secret ${label}\`.${rights}`,
    }
  }
  const risk = change.openedBeyond.length > 0 ? 'destructive' : 'safe'
  const { registry } = log.view.current
  const former = registry.clients().findLast((each) => each.label === label && !isMarkedAsKit(each))
  const replaces = registry.rulesVersion >= successorsSince ? former?.id : undefined
  const keys = replaces === undefined ? '' : ' It keeps the idempotency keys of its revoked secret.'
  return {
    ...step,
    risk,
    message: `Add the client ${label}.${rights}${keys}`,
    eventsMax: 1 + change.opened.length,
    run: inviting(log, keyring, label, grants, risk === 'destructive', replaces),
  }
}

function planGrants(
  log: Cipherlog,
  client: ClientEntry,
  { label, grants }: Wanted,
  change: KeyChange,
  named: Named,
): Task[] {
  const taken = change.surplus.flatMap(({ namespaces }) => namespaces)
  const gets = (all: readonly Grant[]) => sentence('It gets', beyond(all, client.grants))
  const getsKeys = sentence('It gets the keys of', change.opened)
  const loses = sentence('It loses', beyond(client.grants, grants))
  const losesKeys = sentence('It can no longer decrypt new values of', taken)
  const force = change.openedBeyond.length > 0
  const taskOf = (changes: readonly string[], takeKeys: boolean, add = false): Task | undefined => {
    if (changes.join('') === '') return undefined
    return {
      action: 'set-grants',
      target: label,
      risk: takeKeys || force ? 'destructive' : 'safe',
      message: `Change the client ${label}.${named(changes.join(''))}`,
      eventsMax: 1 + 2 * (change.opened.length + change.surplus.length),
      run: async (operator, { signal }) => {
        const options = { add, read: readsAny(grants), takeKeys, force, signal }
        const { lacking } = await operator.setGrants(client.id, grants, options)
        if (takeKeys && lacking.length > 0)
          throw unfinished(`${label} has its new grants, but keeps a key that this keyring cannot take away.`)
      },
    }
  }
  const removes = loses + losesKeys !== ''
  const whole = taskOf([gets(grants), loses, getsKeys, losesKeys, sharedKeysOf(change)], removes)
  if (whole === undefined || !removes) return whole === undefined ? [] : [whole]
  const joined = new KeyChange(log, { client: client.id, named: grants, add: true, read: false }).grants
  const adding = taskOf([gets(joined), getsKeys, sharedKeysOf(change)], false, true)
  const removing = taskOf([sentence('It gets', beyond(grants, joined)), loses, losesKeys], true)!
  const endsReading = (name: string) =>
    allows(client.grants, name, 'read', logTimeOf(log)) && !allows(grants, name, 'read')
  return [{ ...whole, removal: { parts: [adding, { ...removing, removal: {} }], endsReading } }]
}

const unfinished = (what: string): CipherlogError =>
  new CipherlogError('ERR_KEY_MISSING', `${what} Have a reader of that key apply the schema.`)

const limitsOf = ({ proofsPerMinute, bytesPerMinute, notAfter }: Grant): string =>
  JSON.stringify({ proofsPerMinute, bytesPerMinute, notAfter })

const describe = (grant: Grant): string =>
  `${formatGrant(grant)}${limitsOf(grant) === '{}' ? '' : ` with ${limitsOf(grant)}`}`

/**
 * The rights of some grants that the others lack, or give with other limits. So any change of a quota or an end counts as a
 * loss too. The first matching grant sets the quota.
 */
function beyond(grants: readonly Grant[], others: readonly Grant[]): string[] {
  const found = [...grants, ...others].flatMap(({ namespaces, operations }) => {
    const firstOf = (list: readonly Grant[], name: string): Grant | undefined =>
      list.find((each) => covers(each.namespaces, namespaces) && each.operations.includes(name))
    const differing = operations.filter((name) => {
      const [own, other] = [firstOf(grants, name), firstOf(others, name)]
      return own !== undefined && (other === undefined || limitsOf(own) !== limitsOf(other))
    })
    const byGrant = Map.groupBy(differing, (name) => firstOf(grants, name)!)
    return [...byGrant].map(([grant, names]) => describe({ ...grant, namespaces, operations: names }))
  })
  // A grant behind another one takes effect when that one ends.
  const hidden = grants.some(({ notAfter }) => notAfter !== undefined) && found.length === 0 ? grants.map(describe) : []
  return [...new Set([...found, ...hidden.filter((text) => !others.map(describe).includes(text))])]
}

/** Whether an invitation would bring the keyring a key. */
async function lacksKeys(log: Cipherlog, keyring: Keyring, grants: readonly Grant[]): Promise<boolean> {
  const { cluster } = log
  const { registry } = log.view.current
  if (keyring.nameKey(cluster) === undefined) return true
  for (const { name, keyset, poll } of registry.namespaces()) {
    if (poll !== undefined || !allowsKey(registry, grants, name, logTimeOf(log))) continue
    const entry = registry.keyset(keyset)!
    for (const version of entry.versions.values()) {
      if ((version.end ?? keyEnds.decryptOnly) !== keyEnds.decryptOnly) continue
      const isIn = async (holder: Keyring) => (await findSecret(holder, cluster, entry, version)) !== undefined
      if (!(await isIn(keyring)) && (await isIn(log.keyring))) return true
    }
  }
  return false
}

/** The keyring is saved before the log learns of it, so a kill leaves no client without its keys. */
function inviting(
  { cluster, random }: Cipherlog,
  keyring: Keyring,
  label: string,
  grants: readonly Grant[],
  force = false,
  replaces?: Uint8Array,
): Task['run'] {
  return async (operator, { signal }) => {
    const { acceptInvitation, requestToJoin } = await import('@cipherlog/operator')
    const request = await requestToJoin(keyring, cluster, random)
    await keyring.save()
    const { invitation, lacking } = await operator.invite(request, { label, grants, force, replaces, signal })
    await acceptInvitation(keyring, invitation)
    await keyring.save()
    if (lacking.length > 0) throw unfinished(`${label} has its grants, but lacks a key that this keyring cannot give.`)
  }
}
