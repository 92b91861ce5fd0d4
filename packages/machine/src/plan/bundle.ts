/**
 * Plans a command bundle. All reasons to refuse the bundle are checked before the first command is decided. Then each
 * command is checked as far as possible without the others. The remaining checks follow in order when the bundle is
 * applied.
 *
 * Order of a command's checks: notAfter, revoked, grant, command (form), epoch, nameKey, limit (quota), gate, proof,
 * repeated (idempotency key), unclaimed, indexes, permanent, locked, envelope, machine. The checks up to the gate do not depend on earlier commands of the
 * bundle, so all needed proofs are known before any is checked.
 */
import {
  decode,
  DecodeError,
  equalBytes,
  invariant,
  RefusedError,
  toHex,
  VerificationError,
  type CipherlogError,
} from '@cipherlog/core'
import { decodeElgamalCiphertext } from '@cipherlog/crypto/evaluate/elgamal'
import { inspectBfvCiphertext, type BfvSuiteNumber } from '@cipherlog/crypto/evaluate/bfv'
import {
  committingValueBytesMin,
  keyEnvelope,
  partitionIdBytes,
  suites,
  verdicts,
  type CommandBodies,
  type CommandBundle,
  type CommandHead,
  type KeyEnvelope,
  type Verdict,
} from '@cipherlog/format'
import {
  erasureEndsBatchSince,
  erasuresSince,
  firstWrapsSince,
  hasRule,
  isCheck,
  isClaim,
  isCount,
  keyCommitmentsSince,
  slicesPerCellMax,
  omissionsSince,
  unerasedConditionsSince,
  type Registry,
} from '@cipherlog/registry'
import { argumentsOf, headForMachine, isOnlyCondition } from '../state/command-arguments.ts'
import { keepCellName } from '../cells/cell-names.ts'
import {
  acceptsEnvelope,
  applyEnvelope,
  storedEnvelopeOf,
  envelopeOperation,
  indexSubject,
} from '../state/envelopes.ts'
import { acceptsErasure, applyErasure, eraseOperation, isErasure, isOfAny, type Subject } from '../state/erasures.ts'
import { positionOf } from '../state/positions.ts'
import type { EntryStamp, LeafContent, NeededProof, Proposal } from '../state/entry.ts'
import type { KeysOfBundle } from '../state/idempotency-keys.ts'
import { partsOf } from './atomic-runs.ts'
import { acceptsClaim, claimQuotaBytes, isUnclaimed } from './claims.ts'
import { bodiesOf, isSignedBy, openBundle, type OpenedBundle } from './open-bundle.ts'
import type { LogRole } from '../logs/log-role.ts'
import { checkServes, entryCostMs, registeredClient, type PlanContext, type Planned, type PlanMode } from './context.ts'
import { isOpaque, mayBeOverQuota, verdictOfBodies } from './heads-only.ts'
import { neededProof, needsProof } from './needed-proof.ts'
import { QuotaUse } from '../state/quotas.ts'
import { hasPollProof, namesNoTrustee } from './poll-proof.ts'
import { acceptsRekey, applyRekey, checkRekey, isRekey, rekeyCostMs } from './rekey.ts'
import { acceptsRewrap, applyRewrap, rewrapIn } from './rewrap.ts'
import { hasEarlierNames, hasOtherIndexes, hasOtherNameKey, Routes, type Route } from './routes.ts'
import { acceptsTransition } from './transition.ts'
import { checkSequence, recordBundle } from '../state/sessions.ts'
import { knowsOperation, type CommandContext } from '../machines/state-machine.ts'
import { Transaction } from '../state/state.ts'
import {
  canLock,
  checkKnowsTransactions,
  isKeyLocked,
  lockPart,
  lockQuotaBytes,
  passesLocks,
  verdictOfPart,
} from '../transactions/prepare.ts'
import { planSecondLeaf } from '../transactions/second-leaf.ts'
import { leafOfBundle, type BundleEntry } from './bundle-leaf.ts'
import { hasExactly } from '../state/head-parts.ts'
import { breaksPermanence } from './permanence.ts'

/** Cost of a command that no machine handles: an envelope, or a rejected one. */
const commandCostMs = 0.02

interface PlannedCommand {
  readonly head: CommandHead
  readonly bodies: CommandBodies
  readonly route: Route
  /** Final, unless it is `applied`. */
  readonly verdict: Verdict
  readonly gateError: CipherlogError | undefined
  /** Index into the needed proofs. */
  readonly proof: number | undefined
}

export function planBundle(context: PlanContext, proposal: Proposal, mode: PlanMode): Planned {
  const { registry, state, machines, versionUses } = context
  const { logTime, quarantined, admission } = mode
  const opened = mode.opened ?? openBundle(proposal)
  const { bundle, digest } = opened
  const { transaction } = bundle
  if (transaction !== undefined) {
    checkKnowsTransactions(context)
    const lock = context.locks.of(digest)
    if (lock?.committed === true) return planSecondLeaf(context, proposal, { opened, lock }, mode)
  }
  checkServes(context.log)
  checkDestination(context, opened)
  checkKnowsValueFormats(registry, bundle)
  const { verdictsOnTrust } = proposal
  const bodies = verdictsOnTrust === undefined ? bodiesOf(opened, proposal) : []

  const client = registeredClient(registry, bundle.client)
  if (!isSignedBy(opened, client.publicKey)) {
    throw new RefusedError(
      'ERR_SIGNATURE',
      "The bundle's signature is not the client's; sign it with the registered key.",
    )
  }
  const answer = checkSequence(state, bundle, bundle.session, bundle.firstSequence, digest)
  if (answer !== undefined) return { outcome: 'duplicate', answer }
  context.log.checkAttestationAge(logTime)
  if (verdictsOnTrust !== undefined) {
    return {
      outcome: 'accepted',
      proofs: [],
      admission: { owner: toHex(bundle.client), costMs: 0, proofsOfRejected: [], inadmissible: undefined },
      opened,
      run: (_proofs, stamp, leaf) =>
        recordDecided(context, { proposal, opened, quarantined }, verdictsOnTrust, stamp, leaf),
    }
  }

  const bundleVerdict = quarantined
    ? verdicts.quarantined
    : bundle.notAfter !== undefined && logTime > bundle.notAfter
      ? verdicts.notAfter
      : client.revoked !== undefined
        ? verdicts.revoked
        : // The verdict of a part may change until it is applied, so a leader checks its gates and proofs in any case.
          transaction === undefined || admission
          ? verdicts.applied
          : verdictOfPart(context, opened, transaction, logTime)
  const quota = new QuotaUse(state, bundle.client, logTime)
  const proofs: NeededProof[] = []
  const routes = new Routes({
    registry,
    machines,
    versionUses,
    client: bundle.client,
    logTime,
    isPart: transaction !== undefined,
  })
  const commands = bundle.heads.map((head, i) =>
    planCommand(
      context,
      bundle,
      head,
      bodies[i]!,
      i,
      bundleVerdict,
      routes.of(head),
      quota,
      proofs,
      proposal.recorded?.[i],
    ),
  )
  const rejected = admission ? checkRejected(context, bundle, commands) : { proofs: [], inadmissible: undefined }

  return {
    outcome: 'accepted',
    proofs,
    admission: {
      owner: toHex(bundle.client),
      costMs: admission ? commands.reduce((sum, command) => sum + costOf(registry, command), entryCostMs) : 0,
      proofsOfRejected: rejected.proofs,
      inadmissible: rejected.inadmissible,
    },
    opened,
    run: (proofsGood, stamp, leaf) =>
      applyBundle(context, { proposal, opened, commands, quota, quarantined }, proofs, proofsGood, stamp, leaf),
  }
}

/**
 * Verdicts that may change before the bundle is applied: a key event with a grant or key version may be in flight, or a
 * minute of a quota may end. All other verdicts are final, because revocations are final, log time never decreases, and
 * namespaces never change.
 */
const passing: ReadonlySet<Verdict> = new Set([verdicts.grant, verdicts.epoch, verdicts.limit])

/**
 * Checks the bodies of commands that would be rejected now. The leader must check them too: if they are applied after
 * all, a bad one would make the leader look faulty.
 */
function checkRejected(
  context: PlanContext,
  bundle: CommandBundle,
  commands: readonly PlannedCommand[],
): { proofs: NeededProof[]; inadmissible: { command: number; error: CipherlogError } | undefined } {
  const proofs: NeededProof[] = []
  for (const [command, planned] of commands.entries()) {
    const { head, bodies, route, verdict } = planned
    if (planned.gateError !== undefined) return { proofs, inadmissible: { command, error: planned.gateError } }
    if (!passing.has(verdict)) continue
    // If the form does not fit the known namespace, the verdict is `command`, whatever happens to the grant.
    if (route.namespace !== undefined && !acceptsForm(context.registry, bundle, head, route)) continue
    const error = gate(context.registry, head, bodies)
    if (error !== undefined) return { proofs, inadmissible: { command, error } }
    if (bodies.proof === undefined || !needsProof(context.registry, head)) continue
    const proof = neededProof(context.registry, bundle, head, bodies, command)
    if (proof === undefined) {
      const error = new RefusedError(
        'ERR_PROOF_UNCHECKED',
        `Command ${command} is proven under a circuit or key version that this replica does not know; try again.`,
        { details: { command } },
      )
      return { proofs, inadmissible: { command, error } }
    }
    proofs.push(proof)
  }
  return { proofs, inadmissible: undefined }
}

function costOf(registry: Registry, { head, route: { namespace, machine } }: PlannedCommand): number {
  const { rulesVersion } = registry
  if (isRekey(registry, head) && acceptsRekey(head)) return rekeyCostMs(head)
  const counts =
    machine !== undefined &&
    knowsOperation(machine, head.op, rulesVersion) &&
    machine.accepts(headForMachine(head, namespace, rulesVersion), namespace!)
  return counts ? machine.costOf(head) : commandCostMs
}

/** Checks that the bundle is for this log and within its limits. */
function checkDestination(context: PlanContext, { bundle, bytes }: OpenedBundle): void {
  const { registry } = context
  if (!equalBytes(bundle.cluster, registry.cluster)) {
    throw new RefusedError('ERR_OTHER_CLUSTER', 'The bundle is for another cluster; connect to the one it names.')
  }
  if (!equalBytes(bundle.group, context.group) || bundle.generation !== context.generation) {
    throw new RefusedError(
      'ERR_OTHER_GROUP',
      'The bundle is for another group or generation; seal it again for this one.',
    )
  }
  checkRange(context.log, bundle)
  if (bundle.registry > registry.head.number) {
    throw new RefusedError(
      'ERR_REGISTRY_AHEAD',
      `The bundle names key event ${bundle.registry}, this replica has ${registry.head.number}; try again or ask another replica.`,
      { details: { registry: bundle.registry } },
    )
  }
  const { bundleBytesMax, bodiesBytesMax } = registry.genesis.limits
  // The lengths come from the heads, because a replay has no wraps and must reach the same result.
  let bodiesBytes = 0
  for (const { ciphertext, proof, wraps } of bundle.heads) {
    bodiesBytes += (ciphertext?.bytes ?? 0) + (proof?.bytes ?? 0) + (wraps?.bytes ?? 0)
  }
  if (bytes.length > bundleBytesMax || bodiesBytes > bodiesBytesMax) {
    throw new RefusedError('ERR_TOO_LARGE', "The bundle is above the cluster's limits; send smaller bundles.", {
      details: { bundleBytes: bytes.length, bundleBytesMax, bodiesBytes, bodiesBytesMax },
    })
  }
}

/** Released software cannot decode a head with a value format. Under its rules, this software must refuse it too. */
function checkKnowsValueFormats({ rulesVersion }: Registry, { heads }: CommandBundle): void {
  if (rulesVersion >= keyCommitmentsSince || heads.every(({ valueFormat }) => valueFormat === undefined)) return
  throw new DecodeError(
    'ERR_DECODE_VALUE',
    `Rules ${rulesVersion} have no values with a key commitment; raise them with \`cipherlog cluster rules ${keyCommitmentsSince}\`.`,
  )
}

/** An envelope is written to each group that uses it, and the erasure of a subject to every group. */
function checkRange(log: LogRole, { heads }: CommandBundle): void {
  for (const { op, namespace, key } of heads) {
    if (op === envelopeOperation || (op === eraseOperation && key === undefined)) continue
    log.checkKey(namespace, key)
  }
}

function planCommand(
  context: PlanContext,
  bundle: CommandBundle,
  head: CommandHead,
  bodies: CommandBodies,
  command: number,
  bundleVerdict: Verdict,
  route: Route,
  quota: QuotaUse,
  proofs: NeededProof[],
  recorded: number | undefined,
): PlannedCommand {
  const decided = (verdict: Verdict, gateError?: CipherlogError): PlannedCommand => ({
    head,
    bodies,
    route,
    verdict,
    gateError,
    proof: undefined,
  })

  if (bundleVerdict !== verdicts.applied) return decided(bundleVerdict)
  if (route.namespace === undefined || route.grant === undefined) return decided(verdicts.grant)
  const lacksMachine = recorded !== undefined && route.machine === undefined && isOpaque(head, route)
  const hasForm = lacksMachine ? recorded !== verdicts.command : acceptsForm(context.registry, bundle, head, route)
  if (!hasForm) return decided(verdicts.command)
  const isPart = bundle.transaction !== undefined
  if (isPart && !canLock(head, route.namespace, context.registry.rulesVersion)) return decided(verdicts.command)
  if (isPart && !route.mayLock) return decided(verdicts.grant)
  const erasesSubject = head.key === undefined && isErasure(head, route.namespace, context.registry.rulesVersion)
  if (erasesSubject && !route.coversKeyset) return decided(verdicts.grant)
  if (!route.acceptsEpoch) return decided(verdicts.epoch)
  if (hasOtherNameKey(context.registry, head, route)) return decided(verdicts.nameKey)
  const claimBytes = isClaim(head.op, route.namespace, context.registry.rulesVersion) ? claimQuotaBytes : 0
  if (recorded === verdicts.limit && mayBeOverQuota(context, route.grant)) return decided(verdicts.limit)
  if (!quota.take(route.grant, head, claimBytes + (isPart ? lockQuotaBytes : 0))) return decided(verdicts.limit)

  if (recorded !== undefined) return decided(verdictOfBodies(head, route, recorded))
  const gateError = gate(context.registry, head, bodies)
  if (gateError !== undefined) return decided(verdicts.gate, gateError)

  if (!needsProof(context.registry, head)) return decided(verdicts.applied)
  const proof = neededProof(context.registry, bundle, head, bodies, command)
  invariant(proof !== undefined, 'A namespace names a circuit or key that is not there.')
  proofs.push(proof)
  return { head, bodies, route, verdict: verdicts.applied, gateError: undefined, proof: proofs.length - 1 }
}

/** Whether the head fits the namespace and has the parts that its machine needs. Pure. */
function acceptsForm(
  registry: Registry,
  bundle: CommandBundle,
  head: CommandHead,
  { namespace, machine }: Route,
): boolean {
  if (namespace === undefined || head.suite !== namespace.suite || !equalBytes(head.keyset, namespace.keyset)) {
    return false
  }
  const { rulesVersion } = registry
  if (head.valueFormat !== undefined) {
    if (head.suite !== suites.hpkeXwing || (head.ciphertext?.bytes ?? 0) < committingValueBytesMin) return false
  }
  if (head.op === envelopeOperation) {
    return acceptsEnvelope(bundle.cluster, bundle.client, head) || acceptsRewrap(registry, head)
  }
  if (isErasure(head, namespace, rulesVersion)) return acceptsErasure(head, namespace, rulesVersion)
  if (isRekey(registry, head)) return acceptsRekey(head)
  if (isClaim(head.op, namespace, rulesVersion)) return acceptsClaim(head, argumentsOf(head, namespace, rulesVersion))
  if (isCount(head.op, namespace, rulesVersion)) {
    return hasExactly(head, head.key?.length === partitionIdBytes ? ['key'] : [])
  }
  invariant(machine !== undefined, 'A namespace names a state machine that this software lacks.', {
    machine: namespace.machine,
  })
  if (namespace.poll !== undefined) {
    return machine.operations.includes(head.op) && machine.accepts(head, namespace) && !namesNoTrustee(registry, head)
  }
  if (isCheck(head.op, namespace, rulesVersion) && !isOnlyCondition(argumentsOf(head, namespace, rulesVersion))) {
    return false
  }
  // The namespace's circuit decides which commands have a proof. The machine does not decide this.
  const proven = hasRule(namespace)
    ? acceptsTransition(head, namespace, rulesVersion)
    : head.circuit === namespace.circuit && (head.proof === undefined) === (head.circuit === undefined)
  if (!proven || !knowsOperation(machine, head.op, rulesVersion)) return false
  return machine.accepts(headForMachine(head, namespace, rulesVersion), namespace)
}

/** The structural gate of a suite. Nothing computes on ciphertext bytes that have not passed it. */
function gate(registry: Registry, head: CommandHead, bodies: CommandBodies): CipherlogError | undefined {
  if (bodies.ciphertext === undefined || head.suite === suites.hpkeXwing) return undefined
  // The proof of a poll's command decodes all of its points.
  if (hasPollProof(registry, head)) return undefined
  try {
    if (isRekey(registry, head)) checkRekey(registry, head, bodies)
    else if (head.suite === suites.elgamalBjj) decodeElgamalCiphertext(bodies.ciphertext, { allowIdentity: false })
    else inspectBfvCiphertext(head.suite as BfvSuiteNumber, bodies.ciphertext)
    return undefined
  } catch (error) {
    if (error instanceof DecodeError || error instanceof VerificationError) return error
    throw error
  }
}

interface PlannedBundle extends BundleEntry {
  readonly commands: readonly PlannedCommand[]
  readonly quota: QuotaUse
}

function applyBundle(
  context: PlanContext,
  planned: PlannedBundle,
  proofs: readonly NeededProof[],
  proofsGood: readonly boolean[],
  stamp: EntryStamp,
  leaf: number,
): LeafContent {
  const { commands, quota } = planned
  const { bundle } = planned.opened
  const { logTime } = stamp
  invariant(proofsGood.length === proofs.length, 'A bundle was applied without the results of its proofs.')
  const firstBadProof = proofsGood.indexOf(false)

  const { rulesVersion } = context.registry
  const allArgs = commands.map(({ head, route }) => argumentsOf(head, route.namespace, rulesVersion))
  const subjects: Subject[] = []
  const decided: Verdict[] = []
  const decide = (command: number, transaction: Transaction, keys: KeysOfBundle): Verdict => {
    const { head, bodies, route, verdict, proof } = commands[command]!
    if (verdict !== verdicts.applied) return verdict
    if (planned.proposal.recorded !== undefined && isOpaque(head, route)) return verdict
    if (proof !== undefined && firstBadProof !== -1 && proof >= firstBadProof) {
      return proof === firstBadProof ? verdicts.proof : verdicts.notVerified
    }
    const args = allArgs[command]
    const key = args?.idempotencyKey?.key
    if (key !== undefined) {
      if (keys.has(head.namespace, key)) return verdicts.repeated
      if (isKeyLocked(context, head, args!)) return verdicts.locked
      if (isUnclaimed(context, head, args!, keys)) return verdicts.unclaimed
      if (isClaim(head.op, route.namespace, rulesVersion)) {
        keys.add({ namespace: head.namespace, key, command })
        return verdicts.applied
      }
    }
    if (hasOtherIndexes(head, args, route)) return verdicts.indexes
    // A prepared append gets its number in its second leaf, so a count need not wait for locks.
    if (isCount(head.op, route.namespace, rulesVersion)) return verdicts.applied
    if (route.namespace!.permanentMs !== undefined && breaksPermanence(context, bundle.heads, decided, logTime)) {
      return verdicts.permanent
    }
    const changes = transaction.writes + context.cells.uncommitted
    const of = { leaf, command, logTime, args }
    if (!passesLocks(context, bundle, head, of)) return verdicts.locked
    const result = applyCommand(context, bundle, head, bodies, route, transaction, of, subjects)
    if (key !== undefined && result === verdicts.applied) keys.add({ namespace: head.namespace, key, command })
    invariant(
      result === verdicts.applied || transaction.writes + context.cells.uncommitted === changes,
      'A rejected command changed the state.',
      { leaf, command },
    )
    return result
  }

  for (const { first, end, isAtomic } of partsOf(bundle.atomic === true, allArgs)) {
    const transaction = new Transaction(context.state, isAtomic)
    const keys = context.idempotencyKeys.ofBundle(bundle.client, logTime)
    const subjectsBefore = subjects.length
    for (let command = first; command < end; command++) decided.push(decide(command, transaction, keys))
    if (isAtomic && decided.slice(first).some((verdict) => verdict !== verdicts.applied)) {
      for (let command = first; command < end; command++) {
        if (decided[command] === verdicts.applied) decided[command] = verdicts.atomic
      }
      context.cells.rollback()
      subjects.length = subjectsBefore
    } else if (bundle.transaction !== undefined && isAtomic) {
      // The changes were only a trial. The second leaf makes them.
      decided.fill(verdicts.prepared, first)
    } else {
      transaction.commit()
      context.cells.commit()
      keys.record({ leaf, generation: context.generation })
    }
  }
  context.erasures.applied(subjects)

  // A quarantined entry has no other effect.
  if (!planned.quarantined) quota.save(context.state)
  return recordDecided(context, planned, decided, stamp, leaf)
}

/** Records the bundle as the last of its session, locks its keys if it is prepared, and makes its leaf. */
function recordDecided(
  context: PlanContext,
  entry: BundleEntry,
  decided: readonly number[],
  stamp: EntryStamp,
  leaf: number,
): LeafContent {
  const { proposal, opened } = entry
  const { bundle, digest } = opened
  const answer = { leaf, digest, verdicts: decided }
  recordBundle(context.state, bundle, bundle.session, bundle.firstSequence, bundle.heads.length, answer)
  if (bundle.transaction !== undefined && decided[0] === verdicts.prepared) {
    lockPart(context, opened, bundle.transaction, proposal, leaf)
  }
  return leafOfBundle(context, entry, decided, stamp, leaf)
}

/** The envelope that a well-formed command adds or names. */
function envelopeOf(state: Transaction, head: CommandHead): KeyEnvelope | undefined {
  if (head.op !== envelopeOperation) return head.envelope && storedEnvelopeOf(state, head.envelope)?.envelope
  return rewrapIn(head) === undefined ? decode(keyEnvelope, head.args!) : undefined
}

function applyCommand(
  context: PlanContext,
  bundle: CommandBundle,
  head: CommandHead,
  bodies: CommandBodies,
  route: Route,
  state: Transaction,
  of: Pick<CommandContext, 'leaf' | 'command' | 'logTime' | 'args'>,
  subjects: Subject[],
): Verdict {
  const { rulesVersion } = context.registry
  const knowsErasures = rulesVersion >= erasuresSince
  // The end of the batch erases all envelopes of these subjects, and would take this command's value with them.
  if (subjects.length > 0 && rulesVersion >= erasureEndsBatchSince && isOfAny(subjects, envelopeOf(state, head))) {
    return verdicts.envelope
  }
  if (head.op === envelopeOperation) {
    const rewrap = rewrapIn(head)
    if (rewrap !== undefined) return applyRewrap(state, context.registry, rewrap, { head, bodies, leaf: of.leaf })
    const logTime = rulesVersion >= firstWrapsSince ? of.logTime : undefined
    const verdict = applyEnvelope(state, head, bodies, { leaf: of.leaf, logTime })
    if (verdict === verdicts.applied && knowsErasures) indexSubject(state, head)
    if (verdict === verdicts.applied) context.envelopeHints.note(head.args!)
    return verdict
  }
  if (isErasure(head, route.namespace, rulesVersion)) {
    const leavesRecord = hasEarlierNames(context.registry, route.namespace)
    return applyErasure(state, head, {
      position: positionOf(context, of.leaf, of.command),
      args: of.args,
      subjects,
      leavesRecord,
      nameKeyVersion: rulesVersion >= unerasedConditionsSince ? context.registry.nameKeys.at(-1)?.version : undefined,
    })
  }
  if (isRekey(context.registry, head)) {
    const maxCount = route.namespace!.vector?.maxCount
    return applyRekey({ cells: context.cells, state, maxCount }, { ...of, client: bundle.client }, head, bodies)
  }
  const needsEnvelope = head.suite === suites.hpkeXwing && !isCheck(head.op, route.namespace, rulesVersion)
  if (needsEnvelope && !context.envelopes.mayUse(state, bundle.client, head)) return verdicts.envelope
  const verdict = route.machine!.apply(
    {
      namespace: route.namespace!,
      state,
      cells: context.cells,
      generation: context.generation,
      envelopes: knowsErasures ? context.envelopes : undefined,
      hasEarlierNames: hasEarlierNames(context.registry, route.namespace),
      refusesOmissions: rulesVersion >= omissionsSince,
      valueMarks: context.valueMarks,
      kept: context.log.kept,
      client: bundle.client,
      voter: route.namespace!.poll && context.registry.firstOfLine(bundle.client),
      slicesPerCellMax: slicesPerCellMax(context.registry, head.suite),
      leaf: of.leaf,
      command: of.command,
      logTime: of.logTime,
      args: of.args,
    },
    head,
    bodies,
  )
  if (verdict === verdicts.applied && of.args?.cellName !== undefined) {
    keepCellName(state, head, { client: bundle.client, sealed: of.args.cellName })
  }
  return verdict
}
