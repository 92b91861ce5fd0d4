/** A tenant leaves. Its records and files go from the namespaces that are named, and nothing else changes. */
import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import type { Done } from '@cipherlog/client'
import { partitionErasuresSince } from '@cipherlog/registry'
import { filesNamespace, isInPartition, permanentNamespace, type WholePartition } from '../model.ts'
import type { Handle, Scene } from '../scene.ts'
import type { Interruption } from '../world/cluster.ts'
import { untilHistoryIsWhole } from './bases.ts'
import { rulesOf } from './cluster.ts'
import { erased } from './erasing.ts'
import { provenExport } from './exporting.ts'
import { killedAfter, oneOf, operation, skipped, type Taken } from './operation.ts'
import { isOwed } from './reads.ts'

const everywhere = ['people', 'events', filesNamespace, 'prices', 'recent']
const target = {
  partition: oneOf('acme', 'acme', 'zenith', 'bank', 'bank', 'bank'),
  namespaces: oneOf(everywhere, everywhere, everywhere, ['events', 'people'], [filesNamespace, 'recent']),
}

export const partitions = {
  erasePartition: operation('write', 6, { by: oneOf('admin', 'veteran', 'fresh'), ...target }, erasePartition),

  /** The command counts first. If it is killed, it is run again. The tenant's last export is audited afterwards. */
  eraseTenant: operation('alone', 3, { ...target, killedAfter }, async (scene, step) => {
    if (!step.namespaces.includes('events') || (await rulesOf(scene)) < partitionErasuresSince)
      return erasePartition(scene, step)
    const scope = { namespace: 'events', partition: step.partition }
    const audit = await provenExport(scene, await scene.handle('admin'), scope)
    await erasePartition(scene, step)
    // No restore uses this backup.
    const backup = join(scene.folder, 'backup-after-erasure')
    await untilHistoryIsWhole(scene)
    await scene.cluster.command('backup', backup)
    await audit(backup, true)
    rmSync(backup, { recursive: true })
  }),
}

/** @param step.by - default: the command. */
export async function erasePartition(
  scene: Scene,
  step: WholePartition & Interruption & { readonly by?: Handle },
): Taken {
  const { cluster, model } = scene
  const { partition } = step
  const namespaces = step.namespaces.filter(
    (name) =>
      (name !== filesNamespace || model.stored.files) && (name !== permanentNamespace || model.stored.permanent),
  )
  const log = await scene.handle(step.by ?? 'admin')
  if ((await rulesOf(scene)) < partitionErasuresSince) {
    // The rules may be rising beside a call of the SDK.
    if (step.by !== undefined) return skipped
    return assert.rejects(log.erasePartition(partition, { namespaces }), /cipherlog cluster rules 7/)
  }
  if (namespaces.length === 0) return skipped
  for (const { namespace, records } of await log.countPartition(partition, { namespaces })) {
    const owed = model.stored.commands.filter(
      (each) => isOwed(each) && isInPartition(each, { partition, namespaces: [namespace] }),
    )
    assert.ok(records >= owed.length, 'a dry run counts too few records')
  }
  const except = model.stored.permanent && [permanentNamespace]
  const counts = await log.countPartition(partition, { namespaces: 'all', except })
  const all = [...counts.map(({ namespace }) => namespace), permanentNamespace]
  assert.deepEqual(
    namespaces.filter((namespace) => !all.includes(namespace)),
    [],
    "the namespaces that 'all' leaves out",
  )
  if (step.by !== undefined)
    return erased(scene, { partition, namespaces }, await log.erasePartition(partition, { namespaces }))
  const words = ['erase', '--whole-partition', partition, '--namespaces', ...namespaces, '--yes', '--timeout', '0s']
  const hasData = model.stored.commands.some((each) => isOwed(each) && isInPartition(each, { partition, namespaces }))
  const { result } = await cluster.run<{ positions: string[] }>(step, ...words, ...(hasData ? [] : ['--allow-empty']))
  erased(
    scene,
    { partition, namespaces },
    result.positions.map((position) => ({ position }) as Done),
  )
}
