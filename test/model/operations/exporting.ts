/** Exports with proofs, their audit by an outsider, and exports of a past time. */
import assert from 'node:assert/strict'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Cipherlog, MissingValue, PastValue } from '@cipherlog/client'
import { readProfile } from '@cipherlog/client/profile'
import { matchExportedEvents } from '@cipherlog/verify'
import { partitionedAppendsSince } from '@cipherlog/registry'
import { asWithheld, resigned, withoutRecord } from '../../support/forged-export.ts'
import type { Command, Write } from '../model.ts'
import type { Scene } from '../scene.ts'
import { backUp } from './backups.ts'
import { by, kvNamespaces, logNamespaces, oneOf, operation } from './operation.ts'
import { isOwed } from './reads.ts'

/** Without a partition, all are exported. */
type Audited = Record<'records' | 'erased' | 'expired', number> & {
  readonly restores: readonly string[]
  readonly verdicts: string
  readonly trail: { readonly erased: number }
}
type Scope = Pick<Write, 'namespace' | 'partition'>

export const exporting = {
  provenExport: operation(
    'alone',
    3,
    { by, namespace: oneOf('events', ...logNamespaces), partition: oneOf('acme', 'acme', 'zenith', undefined) },
    async (scene, step) => {
      for (const namespace of kvNamespaces) await exportAtTimes(scene, await scene.handle('veteran'), namespace)
      const audit = await provenExport(scene, await scene.handle(step.by), step)
      await audit(await trailOf(scene))
    },
  ),
}

/** A trail with everything so far. A node need not have every log, but a backup does. */
export async function trailOf(scene: Scene): Promise<string> {
  if (scene.cluster.shape.nodes === 1 && !scene.taken.includes('addNode'))
    return (await readProfile(scene.cluster.directory)).endpoints[0]!
  await backUp(scene)
  return scene.kept.backups.at(-1)!.path
}

/** Compares a `kv` namespace with the model, just after its middle write and just after its last one. */
async function exportAtTimes({ model }: Scene, log: Cipherlog, namespace: string): Promise<void> {
  // The model knows only hours, so the log gives the times. A transaction counts from its first part.
  const [times, starts] = [new Map<string, { logTime: number; id: string }>(), new Map<string, number>()]
  for await (const entry of log.watch({ namespace, acceptedLosses: model.acceptedLosses(), caughtUp: true })) {
    if (entry.caughtUp) break
    const { position, logTime, transaction: id = position } = entry
    times.set(position, { logTime, id })
    starts.set(id, Math.min(logTime, starts.get(id) ?? Infinity))
  }
  const timeOf = ({ position }: Command): number => starts.get(times.get(position)!.id)!
  const commands = model.stored.commands.filter((each) => each.namespace === namespace)
  for (const moment of commands.length === 0 ? [] : [commands[commands.length >> 1]!, commands.at(-1)!]) {
    const until = timeOf(moment) + 1
    const [values, missing]: [PastValue[], MissingValue[]] = [[], []]
    const options = { allPartitions: true, onMissing: (each: MissingValue) => missing.push(each) }
    for await (const value of log.kv(namespace).listAt(until, options)) values.push(value)
    const present = commands.filter(
      (each) =>
        each.op === 'put' &&
        moment.hour < (each.expiresAt ?? Infinity) &&
        model.versions(each).findLast((version) => timeOf(version) < until) === each,
    )
    const isAmong = (all: readonly { position: string }[], { position }: Command): boolean =>
      all.some((each) => each.position === position)
    const factsOf = (all: readonly (PastValue | Command)[]) =>
      all
        .map(({ position, partition, name, value }) => ({ position, partition, name, value }))
        .toSorted((a, b) => a.position.localeCompare(b.position))
    const expected = present.filter((each) => isOwed(each) || (!each.isErased && !isAmong(missing, each)))
    assert.deepEqual(factsOf(values), factsOf(expected), 'an export at a time')
    for (const { position, reason } of missing) {
      const command = commands.find((each) => each.position === position)!
      // The export cannot tell that an erased value was replaced under a later name key, if its successor is erased too.
      const isExcused = !isOwed(command) && (command.isErased || present.includes(command))
      assert.ok(
        isExcused && (reason !== 'unreadable' || command.isLost === true),
        `an export at a time calls ${position} missing (${reason})`,
      )
    }
  }
}

/**
 * Compares an export with the model. Two in three are self-contained, and their events are also checked offline.
 * @returns a function that audits the export, whole and without a record. `isErased`: the partition was erased since.
 */
export async function provenExport(
  scene: Scene,
  log: Cipherlog,
  scope: Scope,
): Promise<(trail: string, isErased?: boolean) => Promise<void>> {
  const { namespace } = scope
  const hasPartitions = await log.view.find(
    ({ registry }) => registry.rulesVersion >= partitionedAppendsSince || undefined,
  )
  const handle = log.log(namespace, { partition: hasPartitions && scope.partition })
  const allPartitions = handle.partition === undefined
  const acceptedLosses = scene.model.acceptedLosses()
  const selfContained = log.identity !== undefined && scene.taken.length % 3 > 0
  const lines: string[] = []
  for await (const line of handle.exportWithProof({ allPartitions, acceptedLosses, selfContained })) lines.push(line)
  const listed = lines
    .filter((line) => line.startsWith('{"position":'))
    .map((line) => JSON.parse(line) as Write & { position: string; number?: number; withheld?: string })
    .filter(({ withheld }) => withheld === undefined)
  const rows = listed.filter(({ position }) => !acceptedLosses.includes(position))
  const appends = scene.model.stored.commands.filter(
    (each) => each.namespace === namespace && (allPartitions || each.partition === handle.partition),
  )
  const isShown = (position: string): boolean => rows.some((row) => row.position === position)
  const factsOf = (all: readonly (Write & { position: string })[]) =>
    all
      .map(({ position, partition, tags, value }) => ({ position, partition, tags, value }))
      .toSorted((a, b) => a.position.localeCompare(b.position))
  const expected = appends.filter((each) => isOwed(each) || (!each.isErased && isShown(each.position)))
  assert.deepEqual(factsOf(rows), factsOf(expected), 'an export with proofs')

  // The bundle of an event may have a readable name. It is then omitted, and only a trail proves the event.
  const omitted = new Set(lines.flatMap((line) => /^\{"omitted":"([^"]+)"/.exec(line)?.[1] ?? []))
  const provable = expected.filter(({ position }) => !omitted.has(position.replace(/\.\d+$/, '')))
  const partitionId = allPartitions ? undefined : await handle.partitionId()
  const matchOffline = async (file: readonly string[]) => {
    const events: (Write & { position: string })[] = []
    const onEvent = (event: unknown) => events.push(event as (typeof events)[number])
    const demands = { trustPolicy: log.trustPolicy, namespace, partitionId, trustWriter: true }
    const matched = await matchExportedEvents(file, { ...demands, allowUnproven: omitted.size > 0, onEvent })
    const { statedLeftOut, checkedForMissing, isComplete } = matched
    assert.equal(statedLeftOut, appends.length - listed.length, 'the records that an exporter states to have left out')
    if (scene.cluster.shape.rules === undefined && !allPartitions && omitted.size === 0) {
      const verdict = [checkedForMissing, isComplete]
      assert.deepEqual(verdict, [true, rows.length === appends.length], 'the offline verdict on numbered events')
    }
    return factsOf(events)
  }
  if (selfContained) assert.deepEqual(await matchOffline(lines), factsOf(provable), 'the events of an export, offline')

  const id = partitionId === undefined ? [] : ['--partition-id', partitionId]
  const owed = (selfContained ? provable : appends).find(isOwed)?.position
  const isOfOwed = (line: string): boolean => line.startsWith(`{"position":"${owed}"`)
  const rest = withoutRecord(lines, isOfOwed)
  let cut = selfContained ? resigned(rest, log.identity, log.cluster) : rest
  if (selfContained && owed !== undefined) {
    if (allPartitions || listed.find(({ position }) => position === owed)!.number === undefined) {
      const others = provable.filter(({ position }) => position !== owed)
      assert.deepEqual(await matchOffline(cut), factsOf(others), 'an export that is cut and signed again, offline')
    } else {
      if (omitted.size === 0)
        await assert.rejects(matchOffline(cut), { code: 'ERR_EXPORT_INCOMPLETE' }, 'numbered events with a gap')
      // Only a trail refutes the exporter who calls the event erased.
      const forged = lines.map((line) => (isOfOwed(line) ? asWithheld(line) : line))
      cut = resigned(forged, log.identity, log.cluster)
    }
  }
  return async (trail, isErased = false) => {
    const file = join(scene.folder, 'proven-export')
    // A cluster may have begun under rules whose values have no commitment.
    const words = ['audit', 'export', file, trail, ...id, '--namespace', namespace, '--trust-writer']
    if (listed.length > rows.length) words.push('--accept-unreadable')
    writeFileSync(file, lines.join(''))
    const {
      records,
      erased,
      expired,
      restores,
      verdicts,
      trail: report,
    } = await scene.cluster.command<Audited>(...words)
    // An audit that read bodies would count the erased ones.
    assert.deepEqual([verdicts, report.erased], ['recomputed', 0], 'the replay of heads behind an export')
    if (scene.taken.includes('restore')) assert.ok(restores.length > 0, 'the restores that an audited export names')
    assert.deepEqual([records, erased + expired], [rows.length, appends.length - listed.length], 'an audited export')
    // An erasure explains the absence of all records, but not that of one among others. A self-contained export
    // ends before that erasure.
    if (owed !== undefined && (selfContained || !isErased || rows.length > 1)) {
      writeFileSync(file, cut.join(''))
      const namesIt = ({ message }: Error): boolean => message.includes('lacks 1 record') && message.includes(owed)
      await assert.rejects(scene.cluster.command(...words), namesIt, 'an export without one of its records')
    }
    rmSync(file)
  }
}
