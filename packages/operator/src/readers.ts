/**
 * Adds clients, gives them the keys of the keysets that their grants allow them to read, and removes readers from
 * everything that is written later (docs/reference/protocol.md "Keysets").
 */
import type { Cipherlog, Identity, Keyring } from '@cipherlog/client'
import {
  logTimeOf,
  requireRules,
  requireRulesForWrites,
  secretOfVersion,
  type EventSender,
} from '@cipherlog/client/internal'
import {
  CipherlogError,
  encode,
  equalBytes,
  errorCode,
  foldLabel,
  RefusedError,
  systemClock,
  toHex,
  type Warning,
} from '@cipherlog/core'
import { generateSigningKey } from '@cipherlog/crypto/signature'
import { grant, roles, type Grant, type KeysetMember } from '@cipherlog/format'
import { builtInOperations } from '@cipherlog/format/grant-operations'
import type { InvitationContent } from '@cipherlog/format/invitation'
import { keyEnds } from '@cipherlog/format/key-rules'
import {
  allowsKey,
  endorseSignature,
  possessionOf,
  resolveGrants,
  successorsSince,
  type ClientEntry,
  type KeysetEntry,
  type Registry,
} from '@cipherlog/registry'
import { nameOfClient } from '@cipherlog/registry/access'
import { grantWarnings, requireConsent, requireOperations } from './access/grant-warnings.ts'
import { checkRequest } from './check-request.ts'
import { openRequest, sealInvitation } from './invitation.ts'
import type { AppliedEvent, Operator } from './operator.ts'
import { isKit, namespacesOf } from './kit/coverage.ts'
import { isAmong, localReaders, readersMax, signingKeyOf } from './reader-keys.ts'

export interface InviteOptions {
  readonly grants: readonly Grant[]
  /** A public label for people. */
  readonly label?: string
  /** Whether the client gets the keys of what its grants allow it to read; default true. */
  readonly reads?: boolean
  /** Gives a key even if it also opens a namespace that the client may not read. */
  readonly force?: boolean | undefined
  /** The id of the client whose idempotency keys the new one shares, because it is the same service or person. Needs rules 8. */
  readonly replaces?: Uint8Array | undefined
}

/** With `only`, the client gets no keysets but these, and none of their withheld versions. */
type Inviting = InviteOptions & {
  readonly only?: readonly { readonly keyset: Uint8Array; readonly withheld: readonly number[] }[]
}

/** The result of {@link Operator.invite}. */
export interface Invited {
  /** 16 bytes; the client chose it. */
  readonly client: Uint8Array
  /** The event that added the client, or gave it more rights; undefined if there was nothing to change. */
  readonly event: AppliedEvent | undefined
  /** One line of text, which only the maker of the request can open. */
  readonly invitation: string
  /** Keysets that the client can open, with the versions whose secrets the invitation carries, and the retired ones that it omits. */
  readonly keysets: readonly {
    readonly keyset: Uint8Array
    readonly keyEpochs: readonly number[]
    readonly retired?: readonly number[]
  }[]
  /** Keysets that its grants allow it to read and that it cannot open. */
  readonly lacking: readonly LackingKeyset[]
}

export interface LackingKeyset {
  readonly keyset: Uint8Array
  /**
   * `notReader`: the inviting keyring cannot read the keyset itself, so another reader must invite the client again.
   * `full`: one more reader's share would not fit into the event of the next key version, as happens with large BFV
   * keys.
   */
  readonly why: 'notReader' | 'full'
}

/** A keyset whose key was replaced, so that a reader cannot open what is written from now on. */
export interface RotatedKeyset {
  readonly keyset: Uint8Array
  readonly keyEpoch: number
}

/** The result of {@link Operator.removeReader}. */
export interface RemovedReader {
  readonly rotated: readonly RotatedKeyset[]
  /** Keysets whose key another of their readers must replace. Only a draft returns any; other calls throw `ERR_KEYS_NOT_TAKEN`. */
  readonly lacking: readonly Uint8Array[]
}

/** Keysets that a reader can open now. */
export function keysetsOf(registry: Registry, { signingKey }: KeysetMember): KeysetEntry[] {
  return registry
    .keysets()
    .filter((entry) => [...entry.readers.values()].some((reader) => equalBytes(reader.signingKey, signingKey)))
}

/** Keysets of the namespaces that grants allow to read. A poll has no readers. */
function readableKeysets(registry: Registry, grants: readonly Grant[], logTime: number): KeysetEntry[] {
  const readable = registry
    .namespaces()
    .filter(({ name, poll }) => poll === undefined && allowsKey(registry, grants, name, logTime))
  return registry.keysets().filter(({ id }) => readable.some(({ keyset }) => equalBytes(keyset, id)))
}

/**
 * Whether a client's grants allow it to read a namespace of a keyset. A call that gives keys asks before each of its events.
 * @throws RefusedError `ERR_REGISTRY_REVOKED` if the client has been revoked.
 */
export function mayStillRead(registry: Registry, client: Uint8Array, keyset: Uint8Array, logTime: number): boolean {
  return readableKeysets(registry, activeClient(registry, client).grants, logTime).some(({ id }) =>
    equalBytes(id, keyset),
  )
}

/** @throws RefusedError `ERR_REGISTRY_REVOKED` */
export function activeClient(registry: Registry, id: Uint8Array): ClientEntry {
  const client = registry.client(id)!
  if (client.revoked === undefined) return client
  throw new RefusedError(
    'ERR_REGISTRY_REVOKED',
    `The client ${nameOfClient(client)} was revoked during this call, and gets no more keys. Add a new client if it is still needed.`,
  )
}

/**
 * The clients that should be readers of a new namespace, because a grant lets them read it. `createKeyset` adds the recovery kits.
 * @param logTime - in milliseconds; grants that have expired by then do not count. Default: the time of this machine.
 */
export function readersFor(registry: Registry, namespace: string, logTime: number = systemClock.now()): KeysetMember[] {
  const others = registry.clients().filter((client) => !isKit(client))
  return others.flatMap(({ reader, grants, revoked }) => {
    const reads = allowsKey(registry, grants, namespace, logTime)
    return reader !== undefined && revoked === undefined && reads ? [reader] : []
  })
}

/** As {@link Operator.addClient}. */
export async function addClient(
  operator: Pick<Operator, 'submit'>,
  events: EventSender,
  options: Parameters<Operator['addClient']>[0],
): Promise<Identity & { readonly event: AppliedEvent }> {
  const { random, cluster } = events.log
  const client = random.bytes(16)
  const grants = [...options.grants]
  // Another operator may have created the namespace of an application a moment ago.
  if (!grants.every(({ operations }) => operations.every((name) => builtInOperations.includes(name))))
    await events.log.view.refresh()
  requireOperations(events.registry, grants)
  const line = await successionOf(events, options.replaces)
  const { secretKey, publicKey } = generateSigningKey(random)
  options.keyring?.add({ type: 'client', cluster, client, secretKey })
  await options.keyring?.save()
  const event = await operator.submit(() =>
    Promise.resolve({
      type: 'addClient',
      client,
      publicKey,
      possession: possessionOf(secretKey, roles.client, cluster),
      grants: resolveGrants(events.registry, grants),
      ...(options.label === undefined ? {} : { label: options.label }),
      ...line,
    }),
  )
  const { registry } = events
  const keyrings = options.keyring === undefined ? [] : [options.keyring]
  const reads = ({ keyset }: { readonly keyset: Uint8Array }): boolean =>
    localReaders(keyrings, cluster, [...registry.keyset(keyset)!.readers.values()]).length > 0
  events.warn(...grantWarnings(registry, grants, reads))
  return { client, secretKey, event }
}

/** The field of `addClient` for a successor. @throws PolicyError `ERR_POLICY_RULES` */
async function successionOf(
  { log }: EventSender,
  replaces: Uint8Array | undefined,
): Promise<{ replaces?: Uint8Array }> {
  if (replaces === undefined) return {}
  await requireRules(log.view, successorsSince, 'a client that replaces another')
  return { replaces }
}

/** Everything that a new client needs to connect. */
export function invitationContentOf(
  { cluster, view, keyring, trustPolicy, replicas }: Cipherlog,
  client: Uint8Array,
  keysets: InvitationContent['keysets'],
): InvitationContent {
  return {
    client,
    name: view.current.registry.genesis.name,
    endpoints: replicas.endpoints,
    trustPolicy,
    nameKeys: keyring.usedNameKeys(cluster).map(({ version, key }) => [version, key]),
    keysets,
  }
}

const invitationAttemptsMax = 100

/** Adds the client of a request and makes its invitation. {@link Operator.invite} describes it. */
export async function invite(
  operator: Operator,
  events: EventSender,
  line: string,
  options: Inviting,
): Promise<Invited> {
  const { log } = events
  await requireRulesForWrites(log.view, 'invitations')
  for (let attempt = 1; ; attempt++) {
    const { number } = log.view.current.registry.head
    try {
      const invited = await inviteOnce(operator, events, line, options)
      events.warn(...invitationWarnings(events.registry, invited, options))
      return invited
    } catch (error) {
      // Another call may have added the same client or reader meanwhile, or rotated a key. Each step is safe to repeat.
      const isOutdated =
        errorCode(error)?.startsWith('ERR_REGISTRY_') === true && log.view.current.registry.head.number > number
      if (!isOutdated || errorCode(error) === 'ERR_REGISTRY_REVOKED' || attempt === invitationAttemptsMax) throw error
    }
  }
}

function invitationWarnings(
  registry: Registry,
  { client, keysets }: Invited,
  { grants, label }: InviteOptions,
): Warning[] {
  const warnings = grantWarnings(registry, grants, ({ keyset }) =>
    keysets.some((each) => equalBytes(each.keyset, keyset)),
  )
  if (label === undefined) return warnings
  const known = registry.client(client)!
  if (known.label !== label) {
    const message = `The label ${label} has no effect, because the request is of the existing client ${nameOfClient(known)}.`
    warnings.push({ code: 'label-ignored', severity: 'info', message })
  }
  const folded = foldLabel(label)
  const namesakes = registry
    .clients()
    .filter((each) => each.revoked === undefined && foldLabel(each.label ?? '') === folded)
  if (new Set(namesakes.map(({ id }) => toHex(registry.firstOfLine(id)))).size > 1) {
    const message = `${namesakes.length} active clients now have the label ${label}. If they are one person, revoke all but one.`
    warnings.push({ code: 'label-repeated', severity: 'info', message })
  }
  return warnings
}

async function inviteOnce(
  operator: Pick<Operator, 'submit' | 'rotateKey'>,
  events: EventSender,
  line: string,
  { grants: named, label, reads = true, force, only, replaces }: Inviting,
): Promise<Invited> {
  const { log } = events
  const { cluster, view, keyring } = log
  const request = openRequest(line)
  const { client, publicKey, possession, reader } = request
  if (!equalBytes(request.cluster, cluster)) {
    throw new CipherlogError(
      'ERR_INVITATION',
      'The request is for another cluster; have it made with an address of this one.',
    )
  }
  const { registry } = await view.refresh()
  checkRequest(registry, request)
  const grants = resolveGrants(events.registry, named)
  const known = registry.client(client)
  const isHere = known !== undefined && known.revoked === undefined && equalBytes(known.publicKey, publicKey)
  // A client that only writes gets new name keys, too.
  const { kemKey } = reader
  const names = reads ? { reader } : { kemKey }
  let granted = isHere ? joinGrants(known.grants, grants) : [...grants]
  requireOperations(events.registry, named, known?.grants)
  const readable = reads ? readableKeysets(registry, granted, logTimeOf(log)) : []
  const wanted = readable.filter(({ id }) => only?.some(({ keyset }) => equalBytes(keyset, id)) ?? true)
  const held = keysetsOf(registry, reader)
  const opened = wanted.filter((entry) => !held.includes(entry)).flatMap(({ id }) => namespacesOf(registry, id))
  requireConsent(
    opened.filter((name) => !allowsKey(registry, granted, name, logTimeOf(log))),
    force,
  )
  const succession = await successionOf(events, replaces)
  if (isHere && replaces !== undefined && !equalBytes(registry.firstOfLine(replaces), registry.firstOfLine(client)))
    throw new RangeError(
      `the request is of the existing client ${nameOfClient(known)}, which cannot become a successor`,
    )
  let event: AppliedEvent | undefined
  if (!isHere) {
    const labelled = label === undefined ? {} : { label }
    event = await operator.submit({
      type: 'addClient',
      client,
      publicKey,
      possession,
      grants: granted,
      ...labelled,
      ...succession,
      ...names,
    })
  } else {
    const isNew = known.reader === undefined && (names.reader !== undefined || (names.kemKey && !known.kemKey) === true)
    if (granted.length > known.grants.length || isNew) {
      // An event that comes first may take a grant away, which this one must not give back.
      event = await operator.submit(() => {
        granted = joinGrants(view.current.registry.client(client)!.grants, grants)
        return Promise.resolve({ type: 'setGrants', client, grants: granted, ...(isNew ? names : {}) })
      })
    }
  }
  const keysets: InvitationContent['keysets'] = []
  const lacking: LackingKeyset[] = []
  for (const { id, suite } of wanted) {
    const mayJoin = () => mayStillRead(events.registry, client, id, logTimeOf(log))
    const hasSecrets = (await secretsOf(keyring, view.current.registry, id)).length > 0
    const { withheld = [] } = only?.find(({ keyset }) => equalBytes(keyset, id)) ?? {}
    // On the log, a reader that joins an existing version counts as holding all older ones.
    const rotate = withheld.length === 0 ? undefined : () => rotateWith(operator, keyring, id, reader, mayJoin)
    const why = hasSecrets ? await addReader(operator, log, id, reader, mayJoin, rotate) : 'notReader'
    // A rotation may have come before the new reader. The secret of one that has removed it must not follow.
    const now = events.registry
    if (!mayJoin()) continue
    if (why !== undefined) lacking.push({ keyset: id, why })
    else if (keysetsOf(now, reader).includes(now.keyset(id)!)) {
      const secrets = await secretsOf(keyring, view.current.registry, id)
      keysets.push({ keyset: id, suite, secrets: secrets.filter(([keyEpoch]) => !withheld.includes(keyEpoch)) })
    }
  }
  // The name keys of a later view could have been made without the client.
  activeClient(events.registry, client)
  return {
    client,
    event,
    invitation: await sealInvitation(request, invitationContentOf(log, client, keysets), log.random),
    keysets: keysets.map(({ keyset, secrets }) => ({
      keyset,
      keyEpochs: secrets.map(([keyEpoch]) => keyEpoch),
      ...retiredOf(events.registry.keyset(keyset)!),
    })),
    lacking,
  }
}

function retiredOf({ versions }: KeysetEntry): { readonly retired?: number[] } {
  const retired = [...versions.values()].flatMap(({ keyEpoch, end }) => (end === keyEnds.retired ? keyEpoch : []))
  return retired.length === 0 ? {} : { retired }
}

/** The grants that a client has, and those of the others that it lacks. */
export function joinGrants(present: readonly Grant[], others: readonly Grant[]): Grant[] {
  const known = new Set(present.map((each) => toHex(encode(grant, each))))
  return [...present, ...others.filter((other) => !known.has(toHex(encode(grant, other))))]
}

/** Secrets of all versions that the keyring can open. A pending version that names its readers reaches them by its shares. */
async function secretsOf(keyring: Keyring, registry: Registry, keyset: Uint8Array): Promise<[number, Uint8Array][]> {
  const secrets: [number, Uint8Array][] = []
  const { versions, current } = registry.keyset(keyset)!
  for (const { keyEpoch, version } of versions.values()) {
    if (keyEpoch > current.keyEpoch && version.members !== undefined) continue
    try {
      secrets.push([keyEpoch, await secretOfVersion(keyring, registry, keyset, keyEpoch)])
    } catch (error) {
      if (errorCode(error) !== 'ERR_KEY_MISSING') throw error
    }
  }
  return secrets
}

/**
 * Makes somebody a reader of a keyset, so that later versions reach it too.
 * @param mayJoin - is asked whenever the event is built. If it says no, nothing is sent.
 * @param instead - adds the reader in another way, once that has proved possible.
 * @returns why it is not possible, if it is not.
 */
export async function addReader(
  operator: Pick<Operator, 'submit'>,
  { cluster, view, keyring }: Cipherlog,
  keyset: Uint8Array,
  reader: KeysetMember,
  mayJoin: () => boolean,
  instead?: () => Promise<undefined>,
): Promise<LackingKeyset['why'] | undefined> {
  const { registry } = view.current
  const entry = registry.keyset(keyset)!
  if (keysetsOf(registry, reader).includes(entry)) return undefined
  const present = entry.readers
  const endorser = localReaders([keyring], cluster, entry.members).find(({ member }) => present.has(member))
  if (endorser === undefined) return 'notReader'
  if (present.size >= readersMax[entry.suite]) return 'full'
  if (instead !== undefined) return instead()
  const { keyEpoch } = entry.current
  const claim = { cluster, keyset, keyEpoch, version: { members: [reader] } }
  const signingKey = signingKeyOf(endorser, cluster, entry.members)
  const endorsement: [number, Uint8Array] = [endorser.member, endorseSignature(signingKey, claim)]
  const withdrawn = new Error('the reader may not join any more')
  try {
    await operator.submit(async () => {
      await view.fresh()
      if (!mayJoin()) throw withdrawn
      return { type: 'addReader', keyset, reader, endorsement }
    })
  } catch (error) {
    if (error !== withdrawn) throw error
  }
  return undefined
}

/** Makes somebody a reader from the next version on. In a grace period, a writer could use a key that the reader lacks, so there is none. */
export async function rotateWith(
  operator: Pick<Operator, 'rotateKey'>,
  keyring: Keyring,
  keyset: Uint8Array,
  reader: KeysetMember,
  mayJoin: () => boolean,
): Promise<undefined> {
  const members = (staying: readonly KeysetMember[]) => [
    ...staying.filter((each) => !isAmong([reader], each)),
    ...(mayJoin() ? [reader] : []),
  ]
  if (mayJoin()) await operator.rotateKey({ keyset, readers: [keyring], members, graceMs: 0 })
}
