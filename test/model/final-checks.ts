/** The checks that must pass after any sequence of steps. They run in this order. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { AuditReport } from '@cipherlog/audit'
import { listNodes } from '@cipherlog/cluster'
import { toHex } from '@cipherlog/core'
import type { Target } from './model.ts'
import { checkAccess } from './operations/access.ts'
import { backUp, forceFor, restore, stopAll } from './operations/backups.ts'
import { checkDestroyed, useKeptKeyring } from './operations/custody.ts'
import { checkErased, searchErased } from './operations/erasing.ts'
import { provenExport } from './operations/exporting.ts'
import { checkCatchUp, checkChanges, checkRead, endWatches, resume } from './operations/following.ts'
import { checkLookups } from './operations/indexes.ts'
import { acceptLossOptions } from './operations/lost-values.ts'
import { checkTickets } from './operations/machines.ts'
import { cells, counters, kvNamespaces } from './operations/operation.ts'
import { checkPoll } from './operations/polls.ts'
import {
  checkAllPartitions,
  checkContributions,
  checkHistory,
  checkSums,
  checkValues,
  isOwed,
} from './operations/reads.ts'
import { checkMachines } from './operations/replicated.ts'
import { checkRights } from './operations/rights.ts'
import { checkStatistics } from './operations/statistics.ts'
import { checkTenants } from './operations/tenants.ts'
import { answerOwnThefts } from './operations/thefts.ts'
import { checkViews } from './operations/views.ts'
import { writeEverywhere } from './operations/writes.ts'
import type { Scene } from './scene.ts'
import { checkAllNumbers } from './operations/permanent-logs.ts'

interface Choices {
  readonly endsFast?: boolean | undefined
  readonly auditor?: string | undefined
}

export const finalChecks: Readonly<Record<string, (scene: Scene, choices: Choices) => Promise<void>>> = {
  async reads(scene) {
    await checkReads(scene)
    await endWatches(scene)
  },

  erased: checkErased,

  destroyed: checkDestroyed,

  rights: checkRights,

  access: checkAccess,

  async backedUp(scene) {
    const auditExport = await provenExport(scene, await scene.handle('veteran'), {
      namespace: 'events',
      partition: 'acme',
    })
    await backUp(scene)
    await auditExport(scene.kept.backups.at(-1)!.path)
    searchErased(scene, scene.kept.backups.at(-1)!.path)
    // A reader sees writes that the restore will lose.
    await writeEverywhere(scene)
    await resume(scene, await scene.handle('veteran'), undefined)
  },

  async audit(scene, { auditor }) {
    const { cluster } = scene
    const backup = join(scene.folder, 'backups/latest')
    // A node need not have every group, so the trails of all logs are audited together as the backup has them.
    const hasOneNode = cluster.shape.nodes === 1 && !scene.taken.includes('addNode')
    const data = hasOneNode ? join(cluster.directory, 'nodes/1/data') : backup
    await stopAll(scene)
    const older = readdirSync(data)
      .filter((name) => /^trail-\d+$/.test(name))
      .sort((a, b) => a.localeCompare(b, 'en', { numeric: true }))
    const audit = ['audit', 'verify', join(data, 'trail'), ...older.flatMap((name) => ['--older', join(data, name)])]
    if (scene.model.holes().length > 0)
      await assert.rejects(cluster.command(...audit), /ERR_AUDIT_BODY/, 'an audit accepts a hole by itself')
    audit.push(...acceptLossOptions(scene))
    const whole = await cluster.command<AuditReport>(...audit)
    const continued = await cluster.command<AuditReport>(...audit, '--store', join(scene.folder, 'replay-store'))
    const outcomeOf = ({ complete, rootHash, erased, transactions, findings }: AuditReport) => [
      complete,
      rootHash,
      erased,
      transactions,
      findings.filter(({ code }) => code !== 'replayed before'),
    ]
    assert.deepEqual(outcomeOf(continued), outcomeOf(whole), 'an audit with the store of the backups')
    const ofFiles = await cluster.command<AuditReport>(...audit, '--files-only')
    for (const { timeline } of [continued, ofFiles]) assert.deepEqual(timeline, whole.timeline, 'the timeline')
    const restores = whole.timeline.filter((entry) => entry.kind === 'restore' && entry.group === undefined)
    assert.equal(restores.length, older.length, 'the restores in the timeline')
    assert.ok(continued.leavesReplayed < whole.leavesReplayed, 'an audit does not use the store of the backups')
    if (auditor === undefined) return
    const words = [auditor, '--dir', cluster.directory, '--json', ...audit]
    const { status, stdout, stderr } = spawnSync(process.execPath, words, { encoding: 'utf8' })
    assert.ok(status === 0, `the released auditor refuses the trails: ${stderr}${stdout}`)
    const released = JSON.parse(stdout) as AuditReport
    assert.ok(released.valid && released.complete, `the released auditor has not checked everything: ${stdout}`)
    assert.deepEqual(outcomeOf(released), outcomeOf(whole), 'the audit by a release')
  },

  async fsck(scene) {
    await stopAll(scene)
    for (const { number } of await listNodes(scene.cluster.directory)) {
      await scene.cluster.command('node', 'fsck', String(number))
    }
  },

  async restored(scene, { endsFast }) {
    await stopAll(scene)
    await restore(scene, { fast: endsFast })
    await writeEverywhere(scene)
    await checkReads(scene)
  },

  async keptKeyring(scene) {
    await scene.cluster.start()
    await useKeptKeyring(scene)
    if (scene.taken.includes('olderKeyring'))
      await scene.cluster.command('backup', 'test', scene.kept.backups.at(-1)!.path, ...acceptLossOptions(scene))
  },

  theft: answerOwnThefts,

  /** The plain export of a log has every record that is owed, and none that is erased. */
  async exportOfLog(scene) {
    const { cluster, model } = scene
    await cluster.start()
    const file = join(scene.folder, 'events.jsonl')
    await cluster.command('export', 'events', '--out', file, ...acceptLossOptions(scene))
    const lines = readFileSync(file, 'utf8').split('\n').slice(0, -1)
    const exported = new Set(lines.map((line) => (JSON.parse(line) as Record<string, string>)['cipherlog.position']))
    for (const command of model.stored.commands.filter(({ namespace }) => namespace === 'events')) {
      if (isOwed(command) || command.isErased)
        assert.equal(exported.has(command.position), isOwed(command), `whether the export has ${command.position}`)
    }
  },

  /** The namespace with the most values is exported, and imported into a new one. */
  async export(scene) {
    const { cluster, model } = scene
    await cluster.start()
    const [namespace] = kvNamespaces.toSorted((a, b) => model.values(b).length - model.values(a).length)
    const values = model.values(namespace!)
    if (values.length === 0) return
    const file = join(scene.folder, `export.${['jsonl', 'json'][values.length % 2]}`)
    const log = await scene.handle('veteran')
    const { keyset } = log.view.current.registry.namespace(namespace!)!
    await cluster.command('export', namespace!, '--out', file)
    await cluster.command('namespaces', 'create', 'copy', '--machine', 'kv', '--keyset', toHex(keyset), '--yes')
    await cluster.command('import', 'copy', file, '--name-field', 'cipherlog.name')
    const copyOf = async ({ partition, name }: Target) => log.kv('copy', { partition }).get(name)
    for (const command of values) {
      const copy = await copyOf(command)
      assert.deepEqual(copy?.value, command.value, 'a value after export and import')
      assert.equal(copy?.expiresAt !== undefined, command.expiresAt !== undefined, 'an expiry after export and import')
    }
    const table = join(scene.folder, 'gaps.csv')
    writeFileSync(table, 'id,n,team,land\ngaps,NA,NA,"NA"\n')
    await cluster.command('import', 'copy', table, '--name-field', 'id', '--number-field', 'n', '--null', 'NA')
    assert.deepEqual((await log.kv('copy').get('gaps'))?.value, { n: null, team: null, land: 'NA' }, 'missing values')
    if (!values.some(({ subject }) => subject === 'ada')) return
    await log.eraseSubject('ada')
    for (const command of values) {
      const isThere = (await copyOf(command)) !== undefined
      assert.equal(isThere, command.subject !== 'ada', 'whether an imported value outlives the erasure of a subject')
    }
  },

  /** Every machine is lost. The kit and the newest backup give every value that the backup has. */
  async kit(scene) {
    const { cluster, kept, model, safe } = scene
    if (safe.kit === undefined) return
    await stopAll(scene)
    const [directory, backup] = [join(scene.folder, 'recovered'), kept.backups.at(-1)!]
    await cluster.command('--dir', directory, 'kit', 'recover', safe.kit)
    await cluster.command('--dir', directory, 'restore', backup.path, '--nodes', '1', '--yes', ...forceFor(backup))
    await cluster.start(directory)
    model.restore(backup.model)
    const log = await cluster.open(directory)
    await checkValues(scene, log)
    await checkLookups(scene, log)
    await checkViews(scene, log)
    await checkSums(scene, log)
    await checkStatistics(scene, log)
    await checkTickets(scene, log)
    await cluster.command('--dir', directory, 'keys', 'rotate', 'people')
  },
}

async function checkReads(scene: Scene): Promise<void> {
  const log = await scene.handle('veteran')
  const { sharedSet } = scene.model.stored
  await checkRead(scene, log, {})
  await checkCatchUp(scene, log, {})
  await checkViews(scene, log)
  for (const namespace of ['people', 'events']) await checkChanges(scene, log, { namespace, partition: 'all' })
  for (const namespace of scene.kept.readers.keys()) await resume(scene, log, namespace)
  const targets = await checkValues(scene, log)
  for (const target of targets) {
    if (scene.model.versions(target).length > 1) await checkHistory(scene, log, target)
  }
  for (const namespace of new Set(targets.map((target) => target.namespace)))
    await checkAllPartitions(scene, log, namespace)
  assert.equal(
    (await log.kv('notes').get('list')) !== undefined,
    sharedSet !== undefined,
    'whether the merging set is there',
  )
  await checkLookups(scene, log)
  await checkSums(scene, log)
  await checkStatistics(scene, log)
  for (const namespace of counters)
    for (const cell of cells) await checkContributions(scene, 'veteran', { namespace, cell })
  await checkTenants(scene, log)
  await checkAllNumbers(scene, log)
  await checkMachines(scene)
  await checkPoll(scene, log)
  await checkTickets(scene, log)
}
