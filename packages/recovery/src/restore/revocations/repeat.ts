/**
 * Repeats lost revocations and settings. Only a running cluster can apply key events, so the new nodes run once in a scratch
 * folder.
 *
 * Invariant: until every log has the events, the nodes listen only on loopback ports that no client knows.
 */
import { Cipherlog, inMemory, type Keyring } from '@cipherlog/client'
import { accessWarnings } from '@cipherlog/cluster/doctor/access-findings'
import type { NodeFiles } from '@cipherlog/cluster/layout'
import { setUnlessSet } from '@cipherlog/cluster/node-files'
import { startNodes, stopNodes } from '@cipherlog/cluster/processes/run-nodes'
import { CipherlogError, equalBytes, errorCode, pollUntil, RefusedError, toHex } from '@cipherlog/core'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import type { KeysetMember } from '@cipherlog/format'
import { Operator, secretOfVersion } from '@cipherlog/operator'
import { logTimeOf } from '@cipherlog/operator/access'
import { activeVersionOf, policyOfCluster, type KeysetEntry, type Registry } from '@cipherlog/registry'
import type { LostEvent } from './lost-events.ts'
import { rewrapWarnings } from './lost-rewraps.ts'
import { planSettings } from './lost-settings.ts'
import { isAmong, keysetName, planRevocations, withReason, type Revocation, type RevocationPlan } from './plan.ts'

/** Time for a group to apply the key events of the root log. */
const syncMsMax = 60_000

export interface Revocations {
  readonly repeated: readonly Revocation[]
  /** These rights or settings are as in the backup. */
  readonly notRepeated: readonly Revocation[]
}

export interface Outcome {
  readonly revocations: Revocations
  /** Where the keys of the restored cluster differ from its grants, or may need a rewrap, each with the command that mends it. */
  readonly accessWarnings: readonly string[]
}

const warningsOf = (registry: Registry, logTime: number): string[] => [
  ...accessWarnings(registry, logTime),
  ...rewrapWarnings(registry),
]

const hasWork = ({ steps, staleKeysets, isNameKeyStale, operators }: RevocationPlan): boolean =>
  steps.length + staleKeysets.length > 0 || isNameKeyStale || operators !== undefined

const rotationOf = (registry: Registry, keyset: Uint8Array): Revocation => ({
  kind: 'addKeyVersion',
  keyset: toHex(keyset),
  message: `The key of ${keysetName(registry, keyset)} was rotated.`,
})
const joiningOf = (registry: Registry, keyset: Uint8Array): Revocation => ({
  kind: 'addReader',
  keyset: toHex(keyset),
  message: `A reader that is not listed has the key of ${keysetName(registry, keyset)}. Run \`cipherlog keys rotate ${toHex(keyset)} --grace 0s\`.`,
})
const nameRotation: Revocation = { kind: 'replaceNameKey', message: 'The name key was rotated.' }

/** The keysets that a reader has joined, unless a rotation followed, which is reported itself. */
function lastJoined({ steps }: RevocationPlan): Uint8Array[] {
  const joined = new Map<string, Uint8Array>()
  for (const { operation } of steps) {
    if (operation.type === 'addReader') joined.set(toHex(operation.keyset), operation.keyset)
    if (operation.type === 'activateKeyVersion') joined.delete(toHex(operation.keyset))
  }
  return [...joined.values()]
}

/** The outcome of a plan that is not carried out. */
function skipRevocations(plan: RevocationPlan, registry: Registry): Outcome {
  const notRepeated = [
    ...[...plan.steps, plan.operators].flatMap((step) => step?.revocation ?? []),
    ...plan.staleKeysets.map(({ keyset }) => rotationOf(registry, keyset)),
    ...lastJoined(plan).map((keyset) => joiningOf(registry, keyset)),
    ...(plan.isNameKeyStale ? [nameRotation] : []),
    ...plan.notRepeated,
  ]
  return {
    revocations: { repeated: [], notRepeated },
    accessWarnings: warningsOf(registry, Date.now()),
  }
}

interface RepeatOptions {
  /** The registry of the backup. */
  readonly registry: Registry
  /** The rules version of the new generation. */
  readonly rules: number
  readonly keyring: Keyring
  /** Only names the revocations. Settings are still repeated, because a lost retention would drop data. */
  readonly skipsRevocations: boolean
  readonly onStart: () => void
}

const noRevocations: RevocationPlan = {
  steps: [],
  staleKeysets: [],
  isNameKeyStale: false,
  operators: undefined,
  notRepeated: [],
}

/** @throws CipherlogError `ERR_NODE_START`, `ERR_UNAVAILABLE` */
export async function repeatEvents(
  lost: readonly LostEvent[],
  nodes: readonly NodeFiles[],
  { registry, rules, keyring, skipsRevocations, onStart }: RepeatOptions,
): Promise<Outcome & { readonly settings: Revocations }> {
  const [revocations, settings] = [planRevocations(registry, lost), planSettings(registry, lost, rules)]
  const chosen = skipsRevocations ? noRevocations : revocations
  const plan = { ...chosen, steps: [...chosen.steps, ...settings.steps.map(({ operation }) => ({ operation }))] }
  let outcome = skipRevocations(revocations, registry)
  if (hasWork(plan)) {
    onStart()
    const done = await repeatOnNodes(plan, nodes, { cluster: registry.cluster, keyring })
    if (!skipsRevocations) outcome = done
  }
  const repeated = settings.steps.map(({ revocation }) => revocation!)
  return { ...outcome, settings: { repeated, notRepeated: settings.notRepeated } }
}

async function repeatOnNodes(
  plan: RevocationPlan,
  nodes: readonly NodeFiles[],
  { cluster, keyring }: { readonly cluster: Uint8Array; readonly keyring: Keyring },
): Promise<Outcome> {
  // Until the lost events are applied, the nodes would drop data by the retention of the backup.
  for (const { configFile } of nodes) await setUnlessSet(configFile, { storage: { pause_retention: true } })
  const running = await startNodes(nodes)
  try {
    const endpoints = running.map(({ apiUrl }) => apiUrl)
    const log = await Cipherlog.connect({
      endpoints,
      trustPolicy: policyOfCluster(cluster),
      keyring,
      memory: inMemory(),
    })
    try {
      return await repeatRevocations(plan, log)
    } finally {
      await log.close()
    }
  } finally {
    await stopNodes(running)
  }
}

async function repeatRevocations(plan: RevocationPlan, log: Cipherlog): Promise<Outcome> {
  // The report of the restore names the only copies of new keys, and the differences that are left at the end.
  const onlyCopies: string[] = []
  const operator = new Operator(log, {
    onWarning: ({ code, message }) => void (code === 'only-copy' && onlyCopies.push(message)),
  })
  const repeated: Revocation[] = []
  const notRepeated = [...plan.notRepeated]
  for (const { operation, revocation } of plan.steps) {
    await operator.submit(operation, { inGroups: false })
    if (revocation !== undefined) repeated.push(revocation)
  }
  const { registry } = await log.view.refresh()
  const activated = plan.steps.flatMap(({ operation }) => (operation.type === 'activateKeyVersion' ? [operation] : []))
  for (const entry of registry.keysets()) {
    const stale = plan.staleKeysets.find(({ keyset }) => equalBytes(keyset, entry.id))
    const isRepeated = activated.some(({ keyset }) => equalBytes(keyset, entry.id))
    if (stale === undefined && !(isRepeated && (await lacksSecret(log, entry)))) continue
    const revocation = rotationOf(registry, entry.id)
    const failure = await failureOf(() => rotate(log, operator, entry, stale?.readers))
    const advice = `Have a reader run \`cipherlog keys rotate ${toHex(entry.id)} --grace 0s\` before anyone writes.`
    if (failure !== undefined) notRepeated.push(withReason(revocation, `${failure} ${advice}`))
    else if (stale !== undefined) repeated.push(revocation)
  }
  if (plan.isNameKeyStale) {
    const failure = await failureOf(() => operator.replaceNameKey())
    ;(failure === undefined ? repeated : notRepeated).push(withReason(nameRotation, failure))
  }
  if (plan.operators !== undefined) {
    await operator.submit(plan.operators.operation, { inGroups: false })
    repeated.push(plan.operators.revocation!)
  }
  await requireOnReplicas(log)
  const warnings = warningsOf(log.view.current.registry, logTimeOf(log))
  return { revocations: { repeated, notRepeated }, accessWarnings: [...onlyCopies, ...warnings] }
}

/** Whether this keyring is a reader that cannot open the active version, whose only secret may have been lost too. */
async function lacksSecret({ cluster, keyring, view }: Cipherlog, entry: KeysetEntry): Promise<boolean> {
  const own = keyring.of('reader', cluster).map(({ signingKey }) => publicKeyOf(signingKey))
  const reads = [...entry.readers.values()].some(({ signingKey }) => own.some((key) => equalBytes(key, signingKey)))
  const active = activeVersionOf(entry)
  if (!reads || active === undefined) return false
  return (
    (await failureOf(() => secretOfVersion(keyring, view.current.registry, entry.id, active.keyEpoch))) !== undefined
  )
}

/** @param allowed - the only readers that may stay. */
async function rotate(
  { view, keyring }: Cipherlog,
  operator: Operator,
  { id: keyset, readers }: KeysetEntry,
  allowed: readonly KeysetMember[] | undefined,
): Promise<void> {
  const { registry } = view.current
  const revoked = registry.clients().flatMap(({ reader, revoked: end }) => (end && reader ? [reader] : []))
  const members = [...readers.values()].filter(
    (reader) => !isAmong(revoked, reader) && (allowed === undefined || isAmong(allowed, reader)),
  )
  // A rotation that names its readers is never refused, and reaches those that are not here.
  const named = registry.readersChange ? { members: readers.size > 1 ? members : [...readers.values()] } : {}
  await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0, ...named })
  const now = (await view.refresh()).registry.keyset(keyset)!.readers
  if (registry.readersChange || [...now.values()].every((reader) => isAmong(members, reader))) return
  throw new RefusedError('ERR_REGISTRY_KEY_VERSION', 'Rules 1 and 2 cannot remove a reader, so raise the rules first.')
}

/** @returns the message if the registry refuses the work, or the keyring lacks a key for it. */
async function failureOf(work: () => Promise<unknown>): Promise<string | undefined> {
  try {
    await work()
    return undefined
  } catch (error) {
    if (!/^ERR_(KEY_MISSING|REGISTRY_)/.test(errorCode(error) ?? '')) throw error
    return (error as Error).message
  }
}

/** A replica that lacked an event would serve the revoked client, or drop data, for a moment after its next start. */
async function requireOnReplicas({ view, clock }: Cipherlog): Promise<void> {
  const { number } = (await view.refresh()).registry.head
  for (const log of [view, ...(await view.logs.servingGroups())]) {
    const { replicas } = await view.logs.of(log)
    const hasSynced = async (): Promise<boolean> => {
      const answers = await Promise.allSettled(replicas.addresses.map((each) => replicas.connection(each).status()))
      return answers.every((answer) => answer.status === 'fulfilled' && answer.value.registryNumber >= number)
    }
    if (await pollUntil(clock, { msMax: syncMsMax, pollMs: 100 }, hasSynced)) continue
    const message = `A replica of log ${toHex(log.group)} has not applied the repeated events. Nothing was restored; repeat the command.`
    throw new CipherlogError('ERR_UNAVAILABLE', message)
  }
}
