/** Exports with proofs, and their audit by an outsider. */
import assert from 'node:assert/strict'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Cipherlog } from '@cipherlog/client'
import { readProfile } from '@cipherlog/client/profile'
import { partitionedAppendsSince } from '@cipherlog/registry'
import type { Write } from '../model.ts'
import type { Scene } from '../scene.ts'
import { backUp } from './backups.ts'
import { by, logNamespaces, oneOf, operation } from './operation.ts'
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
      const audit = await provenExport(scene, await scene.handle(step.by), step)
      // A node need not have every log, but a backup does.
      if (scene.cluster.shape.nodes === 1 && !scene.taken.includes('addNode')) {
        return audit((await readProfile(scene.cluster.directory)).endpoints[0]!)
      }
      await backUp(scene)
      await audit(scene.kept.backups.at(-1)!.path)
    },
  ),
}

/**
 * Compares an export with the model.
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
  const lines: string[] = []
  for await (const line of handle.exportWithProof({ allPartitions })) lines.push(line)
  const rows = lines.slice(1, -1).map((line) => JSON.parse(line) as Write & { position: string })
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

  const id = allPartitions ? [] : ['--partition-id', await handle.partitionId()]
  const owed = appends.find(isOwed)?.position
  return async (trail, isErased = false) => {
    const file = join(scene.folder, 'proven-export')
    // A cluster may have begun under rules whose values have no commitment.
    const words = ['audit', 'export', file, trail, ...id, '--namespace', namespace, '--trust-writer']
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
    assert.deepEqual([records, erased + expired], [rows.length, appends.length - rows.length], 'an audited export')
    // An erasure explains the absence of all records, but not that of one among others.
    if (owed !== undefined && (!isErased || rows.length > 1)) {
      writeFileSync(file, lines.filter((line) => !line.includes(`"${owed}"`)).join(''))
      const namesIt = ({ message }: Error): boolean => message.includes('lacks 1 record') && message.includes(owed)
      await assert.rejects(scene.cluster.command(...words), namesIt, 'an export without one of its records')
    }
    rmSync(file)
  }
}
