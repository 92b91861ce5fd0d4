/**
 * Fills a recovery kit, puts it on the log, and checks it (docs/operating/backup.md "Make a recovery kit").
 *
 * Invariants: the kit is saved before an event says that it holds something. It holds copies of operator keys and no new
 * one, so nobody gains a vote.
 */
import type { Cipherlog, Keyring } from '@cipherlog/client'
import {
  checkOfNameKey,
  findSecret,
  freeOperatorIndex,
  learnNameKeys,
  requireRulesForWrites,
  type EventSender,
} from '@cipherlog/client/internal'
import { equalBytes, toHex } from '@cipherlog/core'
import { isExternalKey, publicKeyOf } from '@cipherlog/crypto/signature'
import type { Grant } from '@cipherlog/format'
import { keyEnds } from '@cipherlog/format/key-rules'
import type { KeysetEntry, OperatorSigner, Registry } from '@cipherlog/registry'
import { kitGrant } from '@cipherlog/registry/access'
import { sentence } from '../access/findings.ts'
import { openRequest, requestToJoin } from '../invitation.ts'
import type { Operator } from '../operator.ts'
import { localReaders, readersMax } from '../reader-keys.ts'
import { activeClient, addReader, keysetsOf } from '../readers.ts'
import {
  gapOfKeyset,
  isKit,
  operatorKeysOf,
  uncoveredVersions,
  unopenedVersions,
  type KitEntry,
  type KitGap,
} from './coverage.ts'

/** The result of {@link Operator.addRecoveryKit}. */
export interface AddedKit {
  /** The id of the kit's client, 16 bytes. */
  readonly client: Uint8Array
  readonly gaps: readonly KitGap[]
}

/** `envelope` lets the kit confirm a rewrap, as the second reader. It writes no values until operators grant that. */
const rights: Grant = { namespaces: '*', operations: ['read', 'envelope'] }
/** The number of grants that a key event can give a client. */
const grantsMax = 64

/** {@link Operator.addRecoveryKit} describes it. */
export async function addRecoveryKit(
  operator: Operator,
  events: EventSender,
  kit: Keyring,
  force = false,
): Promise<AddedKit> {
  const { log } = events
  const { cluster, view, random } = log
  if (!view.current.registry.readersChange) await requireRulesForWrites(view, 'recovery kits')
  const { registry } = await view.refresh()
  if (!force) requireOneVote(events.registry, kit, events.signers)
  const { client, publicKey, possession, reader } = openRequest(await requestToJoin(kit, cluster, random))
  const known = registry.client(client)
  // A restore from a backup that is older than the kit may list its reader again, without grants.
  const isBare = known?.reader !== undefined && known.revoked === undefined && known.grants.length === 0
  if (known !== undefined && !isKit(known) && !isBare) {
    throw new RangeError(
      'these keys belong to a client that is revoked or is no recovery kit; make a kit with new keys, in a new file',
    )
  }
  copyOperatorKeys(kit, cluster, events.signers)
  await copySecrets(kit, log, registry)
  const first = [rights, kitGrant(), ...operatorGrants(kit, cluster)]
  const record = (grants: Grant[]) => operator.submit({ type: 'setGrants', client, grants })
  if (isBare) await record(first)
  if (known === undefined) {
    const label = `kit-${toHex(client).slice(0, 8)}`
    await operator.submit(
      { type: 'addClient', client, publicKey, possession, grants: first, label, reader },
      { inGroups: false },
    )
  }
  // From here on every new keyset includes the kit. Another program may have made one just before.
  const latest = view.current.registry.copy()
  await copySecrets(kit, log, latest)
  const own = () => events.registry.client(client) as KitEntry
  const isActive = () => activeClient(events.registry, client) !== undefined
  const records = operatorGrants(kit, cluster)
  for (const keyset of latest.keysets()) {
    if (uncoveredVersions(keyset, own()).length === 0) continue
    if ((await unopenedVersions(kit, cluster, keyset)).length > 0) continue
    const isReader = keysetsOf(view.current.registry, reader).some(({ id }) => equalBytes(id, keyset.id))
    // A keyring that has only copies of the secrets cannot add a reader, so the kit holds only the present versions.
    const hasJoined = !isReader && (await addReader(operator, log, keyset.id, reader, isActive)) === undefined
    if (!hasJoined) records.push(kitGrant('keyset', toHex(keyset.id), String(keyset.current.keyEpoch)))
  }
  const { grants } = own()
  const added = records.filter(({ namespaces }) => !grants.some((grant) => grant.namespaces === namespaces))
  // A keyset whose record has no room is still reported as missing, until a new kit joins it.
  if (added.length > 0) await record([...grants, ...added].slice(0, grantsMax))
  const gaps = await checkRecoveryKit(kit, events.registry)
  for (const { message } of gaps)
    events.warn({ code: 'kit-incomplete', severity: 'warning', message: sentence(message) })
  return { client, gaps }
}

/** @throws RangeError if a kit would hold several votes once it has these keys too, as after a recovery from several kits. */
function requireOneVote({ operators, cluster }: Registry, kit: Keyring, signers: readonly OperatorSigner[]): void {
  const held = [...kit.operators(cluster), ...signers].map(({ secretKey }) => toHex(publicKeyOf(secretKey)))
  const votes = operators.keys.filter((key) => held.includes(toHex(key))).length
  if (operators.threshold === 1 || votes < 2) return
  throw new RangeError(
    `a kit that has the keys of ${votes} operators gives all their votes to one person. Have each operator make a kit of their own. If one keyring has several keys, replace them with \`cipherlog operators change\`. To write this kit anyway, pass --force or the option force`,
  )
}

const operatorGrants = (kit: Keyring, cluster: Uint8Array): Grant[] =>
  operatorKeysOf(kit, cluster).map((key) => kitGrant('operator', key))

/** Adds the keys that a keyring lacks. */
export function copyOperatorKeys(to: Keyring, cluster: Uint8Array, signers: readonly OperatorSigner[]): void {
  for (const { secretKey } of signers) {
    if (to.operators(cluster).some((own) => equalBytes(own.secretKey, secretKey))) continue
    to.add({ type: 'operator', cluster, index: freeOperatorIndex(to.operators(cluster)), secretKey })
  }
}

/** Copies the name keys, and the secrets that the kit cannot open from shares. Saves the kit. */
async function copySecrets(kit: Keyring, { keyring, cluster }: Cipherlog, registry: Registry): Promise<void> {
  await keyring.reload()
  await learnNameKeys(keyring, registry)
  for (const nameKey of keyring.nameKeys(cluster)) kit.add(nameKey)
  for (const keyset of registry.keysets()) {
    if (!hasRoom(kit, cluster, keyset)) continue
    // Retired versions are copied too, because a retirement can be undone, and older backups need them.
    for (const held of keyset.versions.values()) {
      const own = await findSecret(kit, cluster, keyset, held)
      const isDestroyed = held.end === keyEnds.destroyed
      if (own !== undefined && isDestroyed) kit.removeKeyVersion(cluster, keyset.id, held.keyEpoch, own)
      if (own !== undefined || isDestroyed) continue
      const secret = await findSecret(keyring, cluster, keyset, held)
      if (secret === undefined) continue
      kit.add({ type: 'keyVersion', cluster, keyset: keyset.id, keyEpoch: held.keyEpoch, suite: keyset.suite, secret })
    }
  }
  await kit.save()
}

/** If the kit cannot be a reader, as with `bfv-8192`, a copy of the present secret would hide that it misses the next one. */
function hasRoom(kit: Keyring, cluster: Uint8Array, { suite, readers }: KeysetEntry): boolean {
  return readers.size < readersMax[suite] || localReaders([kit], cluster, [...readers.values()]).length > 0
}

/** The keys of a cluster that one kit does not bring back. It tries the kit's keys, and does not rely on what the log says of them. */
export async function checkRecoveryKit(kit: Keyring, registry: Registry): Promise<KitGap[]> {
  const { cluster } = registry
  const gaps: KitGap[] = []
  const outOfDate = (kind: KitGap['kind'], message: string) => gaps.push({ kind, isOutOfDate: true, message })
  const client = registry.client(kit.identity(cluster)?.client ?? new Uint8Array(16))
  if (client === undefined || client.revoked !== undefined) {
    outOfDate('client', 'the log does not list this kit, or has revoked it, so new key versions do not include it')
  } else if (!isKit(client)) {
    outOfDate('client', "the kit's client is now an ordinary client, so the file is a copy of keys that are in use")
  }
  const signers = kit
    .operators(cluster)
    .filter(({ secretKey }) => registry.operators.keys.some((key) => equalBytes(key, publicKeyOf(secretKey))))
  if (signers.length === 0)
    outOfDate('operators', 'the kit holds no key of a current operator, so it cannot sign a restore')
  if (signers.some(({ secretKey }) => isExternalKey(secretKey))) gaps.push(tokenGap)
  await learnNameKeys(kit, registry)
  for (const { version, check } of registry.nameKeys) {
    if (kit.nameKeys(cluster).some((key) => key.version === version && equalBytes(checkOfNameKey(key), check))) continue
    outOfDate('name-key', `the kit lacks version ${version} of the name key`)
  }
  for (const keyset of registry.keysets()) {
    gaps.push(...gapOfKeyset(registry, keyset, await unopenedVersions(kit, cluster, keyset)))
  }
  return gaps
}

const tokenGap: KitGap = {
  kind: 'token',
  isOutOfDate: false,
  message: "the kit's operator key cannot leave its token, so a restore needs the token or a backup of it",
}
