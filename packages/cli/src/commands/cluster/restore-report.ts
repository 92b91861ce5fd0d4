/** The final output of `cipherlog restore`. */
import { join } from 'node:path'
import { applicationMemory } from '@cipherlog/client/cluster-folder'
import { clusterFiles } from '@cipherlog/cluster/layout'
import { shown } from '@cipherlog/common/shown-path'
import { counted } from '@cipherlog/core'
import type { PlanSummary } from '@cipherlog/recovery/rescue/review-plan'
import type { DryRun, Planned, Restored } from '@cipherlog/recovery/restore/restore-cluster'
import { describePermanentLoss } from '@cipherlog/recovery/restore/revocations/permanent-losses'
import { writesSince } from '@cipherlog/registry'
import type { Context } from '../../session/context.ts'
import { table } from '../../terminal/table.ts'

interface Circumstances {
  readonly plan: PlanSummary | undefined
  /** Stopped nodes are among the sources. */
  readonly hasSurvivors: boolean
  /** The operator has asked to leave later writes out. */
  readonly goesBack: boolean
}

export function showDryRun({ output }: Context, found: DryRun, circumstances: Circumstances): void {
  const { plan } = circumstances
  const { logs, newestLeafAt, laterEvents } = found
  const warnings = warningsOf(found, circumstances)
  const erasures = hasErasures(found, plan) ? 'later erasures, which it repeats,' : 'no later erasure'
  const rows = logs.map(({ origin, size, state }) => [origin, String(size), state.slice(0, 16)])
  const lines = [
    table(['log', 'leaves', 'digest of its state'], rows),
    `A restore would begin a new generation, with the writes up to ${new Date(newestLeafAt).toISOString()}.`,
    `It has found ${erasures} and ${counted(laterEvents, 'later key event')}. Nothing was changed.`,
  ]
  output.result({ dryRun: true, ...found, plan, warnings }, lines.join('\n'))
  for (const note of [...warnings, ...costsOf(found)]) output.note(note)
}

export function showRestored(
  { output, directory }: Context,
  restored: Restored,
  circumstances: Circumstances & { readonly areLocal: boolean },
): void {
  const { plan, areLocal } = circumstances
  const { revocations, settings, nodeWarnings, accessWarnings, setAside, seed } = restored
  const aside = setAside === undefined ? '' : ` The previous nodes were moved to ${shown(setAside)}.`
  const how = areLocal
    ? 'start it with `cipherlog up`'
    : `move each folder below ${shown(join(directory, 'hosts'))} to its host, start the node there, then run \`cipherlog up\` here`
  const warnings = [
    ...revocations.notRepeated.map(({ message }) => `Not repeated, so a right may have returned: ${message}`),
    ...settings.notRepeated.map(({ message }) => `Not repeated: ${message}`),
    ...warningsOf(restored, circumstances),
    ...nodeWarnings,
    ...accessWarnings,
    ...(seed === undefined ? [] : afterFast(seed, areLocal)),
  ]
  output.result(
    { ...restored, plan, accessWarnings: undefined, nodeWarnings: undefined, warnings },
    `Generation ${restored.generation} continues after ${restored.treeSize} leaves; ${how}.${aside}`,
  )
  for (const { message } of [...revocations.repeated, ...settings.repeated]) output.note(`Repeated: ${message}`)
  for (const note of [...warnings, ...costsOf(restored)]) output.note(note)
  if (hasErasures(restored, plan)) {
    const isWhole = !restored.mayHaveReturned.includes('erasures')
    output.note(
      isWhole
        ? 'The names, subjects and partitions that were erased after the backup stay erased.'
        : 'Later erasures were repeated, but perhaps not all of them: see the warnings above.',
    )
  }
  output.note(
    `Restart running applications and bridges, so that they connect again. A client that saw more than the backup held stops with ERR_POLICY_RESTORED; to accept the loss, move both ${applicationMemory} and ${clusterFiles.memory} out of its folder.`,
  )
}

const hasErasures = ({ erased }: Planned, plan: PlanSummary | undefined): boolean =>
  erased + (plan?.added.erasures ?? 0) > 0

/** The costs of the carriers of the repeated erasures. */
function costsOf({ receiptGrowthBytes, addsTail }: Planned): string[] {
  const growth = `The list of repeated erasures adds ${counted(receiptGrowthBytes, 'byte')} to every later receipt and disclosure.`
  const tail =
    'The repeated erasures give the old logs a tail. New receipts and disclosures of their values are signed by operators, and meet no trust policy that demands witnesses.'
  return [...(receiptGrowthBytes > 0 ? [growth] : []), ...(addsTail ? [tail] : [])]
}

function afterFast(seed: string, areLocal: boolean): string[] {
  const mount = areLocal ? '' : ' Mount them on each host under their paths, or change storage.seed in its node.toml.'
  return [
    `Keep ${seed} and any other sources, also old nodes, as long as \`cipherlog doctor\` says that a replica lacks a part of the history, because the nodes copy the history from them.${mount}`,
    `The older leaves were not replayed. Run \`cipherlog backup test ${shown(seed)}\` now, which compares the bases with a replay of everything.`,
  ]
}

function warningsOf(planned: Planned, { hasSurvivors, goesBack }: Circumstances): string[] {
  const { mayHaveReturned, searchedUntil, filesLacking, laterLeavesHere, raisedRules, staleIndexes } = planned
  const what = mayHaveReturned
    .map((kind) => (kind === 'erasures' ? 'erased data' : 'revoked clients, grants, readers, operators and keys'))
    .join(', and ')
  const time = new Date(searchedUntil).toISOString()
  const readers = mayHaveReturned.includes('revocations')
    ? ' A reader that joined after that time is not listed, but still has the keys: run `cipherlog keys rotate NAMESPACE --grace 0s` for each keyset that it could read. Later settings are lost too: if you lengthened a retention, start the nodes with storage.pause_retention until you have repeated that.'
    : ''
  const unknown = hasSurvivors
    ? `The survivors are too few to show that nothing was erased or revoked after ${time}. If something was, repeat it before clients connect.`
    : `What was taken away after ${time} could not all be searched, so ${what} may have returned. Restore again with a newer source in --erasures, or repeat those changes before clients connect.${readers}`
  const forgotten = `The old nodes in the cluster directory have later leaves (${laterLeavesHere}), which this restore leaves out. To keep the writes among them, restore with the folder of those nodes as a further source.`
  return [
    ...(laterLeavesHere === 0 || goesBack ? [] : [forgotten]),
    ...planned.permanentLosses.map(describePermanentLoss),
    ...(what === '' ? [] : [unknown]),
    ...filesLacking.map(
      (user) =>
        `The file of ${user} was not found, so its writers get ERR_CEREMONY_MISSING. Register it again with \`cipherlog ceremony register\` or \`cipherlog circuits register\`.`,
    ),
    ...(planned.unlistedPartitions === 0
      ? []
      : [
          `The list of this restore has no room for ${counted(planned.unlistedPartitions, 'erased partition')}. Their data stays erased, but machines and bridges do not learn of that: give their machines other partitions, and their bridges a later --since.`,
        ]),
    ...(raisedRules === undefined
      ? []
      : [
          `To repeat the erasure of a partition, the restore raises the rules from ${raisedRules.from} to ${raisedRules.to}. Every grant of erase then covers whole partitions.`,
        ]),
    ...(planned.rulesVersion >= writesSince
      ? []
      : [
          `The restored cluster follows rules ${planned.rulesVersion}, under which this release reads but does not write. Once it runs, raise them with \`cipherlog cluster rules ${writesSince}\`.`,
        ]),
    ...staleIndexes.map(
      (namespace) =>
        `The indexes of ${namespace} may have stale entries of an erased partition, which hold no text and match no lookup. After the restore, delete them with \`cipherlog indexes check ${namespace} --repair\`.`,
    ),
  ]
}
