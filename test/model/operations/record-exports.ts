/** The export of a record's history, and that of everything about a person. */
import assert from 'node:assert/strict'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Cipherlog, Value } from '@cipherlog/client'
import { matchExportedEvents } from '@cipherlog/verify'
import { decode, fromBase64 } from '@cipherlog/core'
import { commandBundle, signedCommandBundle } from '@cipherlog/format'
import { asWithheld, resigned } from '../../support/forged-export.ts'
import { ruledNamespace, type Command } from '../model.ts'
import type { Scene } from '../scene.ts'
import { erased } from './erasing.ts'
import { trailOf } from './exporting.ts'
import { codeOf, kvNamespaces, kvOf, logNamespaces, oneOf, operation, pick, picked, skipped } from './operation.ts'
import { stated } from './operation.ts'
import { isOwed } from './reads.ts'
import { putOf } from './writes.ts'

const modelled: readonly string[] = [...kvNamespaces, ...logNamespaces, ruledNamespace]
const by = oneOf('veteran', 'fresh', 'admin')

type Content = Partial<Pick<Command, 'name' | 'partition' | 'tags' | 'value'> & Record<'by' | 'reason', string>>
/** The line of a record. One with a circuit has its content in `unproven`. */
type Row = Pick<Command, 'position' | 'namespace' | 'op'> & Content & { proof?: string; unproven?: Content }

export const recordExports = {
  historyExport: operation('alone', 3, { by, version: pick }, async (scene, step) => {
    const { model } = scene
    const target = picked(
      model.stored.commands.filter(({ op }) => op !== 'append'),
      step.version,
    )
    if (target === undefined) return skipped
    const log = await scene.handle(step.by)
    const lines = await collect(kvOf(log, target).exportHistory(target.name, optionsOf(scene)))
    await checkExport(scene, log, lines, model.versions(target))
  }),

  /** `shares`: both people first write in one bundle, also under names that servers can read. */
  subjectExport: operation(
    'alone',
    4,
    { by, subject: oneOf('ada', 'ada', 'bob'), shares: oneOf(undefined, true), erases: oneOf(undefined, true) },
    async (scene, { by, subject, shares, erases }) => {
      const log = await scene.handle(by)
      if (shares) await writeTogether(scene, log)
      const commands = scene.model.stored.commands.filter((each) => each.subject === subject)
      const lines = await collect(log.exportSubject(subject, optionsOf(scene))).catch((error: unknown) => {
        if (codeOf(error) !== 'ERR_NOT_FOUND' || commands.length > 0) throw error
        return undefined
      })
      const shown = lines === undefined ? [] : await checkExport(scene, log, lines, commands)
      if (!erases) return
      // The log itself says what the erasure takes, also of the files and sets that the list of commands lacks.
      const before = await readableIn(scene, log)
      erased(scene, subject, await log.eraseSubject(subject))
      const taken = before.difference(await readableIn(scene, log))
      const dropped = new Set(scene.model.stored.commands.flatMap((each) => (each.mayBeDropped ? each.position : [])))
      assert.deepEqual(
        taken.difference(dropped),
        new Set(shown).difference(dropped),
        'the records that an erasure takes, and those in the export before it',
      )
    },
  ),
}

const optionsOf = ({ model }: Scene) => ({ acceptedLosses: model.acceptedLosses() })

async function collect(exporting: AsyncIterable<string>): Promise<string[]> {
  const lines: string[] = []
  for await (const line of exporting) lines.push(line)
  return lines
}

async function writeTogether(scene: Scene, log: Cipherlog): Promise<void> {
  const writes = ['ada', 'bob'].flatMap((subject) =>
    ['people', 'sorted'].map((namespace) => putOf(scene, { namespace, name: subject, subject })),
  )
  const done = await Promise.all(
    writes.map((write) => kvOf(log, write).put(write.name, write.value as Value, stated({ subject: write.subject }))),
  )
  scene.cluster.wire.take()
  // With indexes, the writes can overtake each other.
  const inOrder = [...done.entries()].toSorted(([, a], [, b]) =>
    a.position.localeCompare(b.position, 'en', { numeric: true }),
  )
  for (const [i, { position }] of inOrder) {
    scene.model.apply(writes[i]!, position)
    scene.kept.concurrent.add(position)
  }
}

/** The positions of the applied records of all namespaces that come with their content. */
async function readableIn(scene: Scene, log: Cipherlog): Promise<Set<string>> {
  const positions = new Set<string>()
  for await (const entry of log.watch({ ...optionsOf(scene), caughtUp: true })) {
    if (entry.caughtUp) break
    const isRecord = entry.verdictName === 'applied' && ['put', 'delete', 'append'].includes(entry.op)
    if (isRecord && entry.problem === undefined) positions.add(entry.position)
  }
  return positions
}

/** Compares an export with the commands of its scope, and verifies it. @returns the positions of the records with a content. */
async function checkExport(
  scene: Scene,
  log: Cipherlog,
  lines: readonly string[],
  commands: readonly Command[],
): Promise<string[]> {
  const rows = lines.filter((line) => line.startsWith('{"position":')).map((line) => JSON.parse(line) as Row)
  const own = rows.filter(({ namespace }) => modelled.includes(namespace))
  const positionsOf = (all: readonly { position: string }[]) => all.map(({ position }) => position).toSorted()
  assert.deepEqual(positionsOf(own), positionsOf(commands), 'the records that an export lists')
  for (const row of own) {
    checkRow(
      scene,
      row,
      commands.find(({ position }) => position === row.position)!,
    )
  }
  checkPrivacy(scene, lines, commands)
  await verify(scene, log, lines, commands)
  return rows.filter(({ proof, unproven }) => proof ?? unproven).map(({ position }) => position)
}

function checkRow({ model }: Scene, row: Row, command: Command): void {
  const { position, op } = command
  assert.deepEqual([row.namespace, row.op], [command.namespace, op], `the command of the exported ${position}`)
  const content = row.unproven ?? (row.proof === undefined ? undefined : row)
  if (content === undefined) return assert.ok(!isOwed(command), `an export withholds ${position}`)
  assert.ok(op === 'delete' ? !command.isNameErased : !command.isErased, `an export shows the erased ${position}`)
  const factsOf = ({ name = '', partition, tags, value, by, reason }: Content) => ({
    name,
    partition,
    tags,
    value,
    by,
    reason,
  })
  const said = model.authors.get(position)
  const expected = { ...command, by: said?.by, reason: said?.reason }
  assert.deepEqual(factsOf(content), factsOf(expected), `the exported ${position}`)
}

/** No bytes of the file, decoded or not, are another record's ciphertext or keys, and no bundle has another readable name. */
function checkPrivacy({ kept, model }: Scene, lines: readonly string[], commands: readonly Command[]): void {
  const fields = lines.flatMap((line) => Object.entries(JSON.parse(line) as object))
  const decoded = Buffer.concat(fields.map(([, text]) => Buffer.from(typeof text === 'string' ? text : '', 'base64')))
  for (const command of model.stored.commands) {
    const { ciphertext, wraps = [] } = kept.bytes.get(command.position) ?? {}
    const secrets = [...wraps, ...(ciphertext === undefined || commands.includes(command) ? [] : [ciphertext])]
    assert.ok(!secrets.some((piece) => decoded.includes(piece)), `an export has bytes of ${command.position}`)
  }
  const names = commands.filter(({ namespace }) => namespace === 'sorted').map(({ name }) => name)
  for (const [, bundle] of fields.filter(([field]) => field === 'bundle')) {
    const { heads } = decode(commandBundle, decode(signedCommandBundle, fromBase64(bundle as string))[0])
    for (const { key } of heads.filter((head) => head.namespace === 'sorted' && head.key !== undefined)) {
      const name = Buffer.from(key!).toString()
      assert.ok(names.includes(name), `an export has the readable name ${name}, which is not its own`)
    }
  }
}

/** Offline and against a trail. The trail refuses the file if its exporter calls a record erased, and signs that. */
async function verify(scene: Scene, log: Cipherlog, lines: readonly string[], commands: readonly Command[]) {
  const { trustPolicy } = log
  const matched = await matchExportedEvents(lines, { trustPolicy, trustWriter: true, allowUnproven: true })
  assert.equal(matched.isComplete, false, 'only a trail shows that such an export is complete')
  const [trail, file] = [await trailOf(scene), join(scene.folder, 'record-export')]
  const words = ['verify', file, trail, '--trust-writer']
  if (commands.some(({ namespace }) => namespace === ruledNamespace)) words.push('--allow-unproven')
  if (commands.some(({ isLost }) => isLost)) words.push('--accept-unreadable')
  writeFileSync(file, lines.join(''))
  const { result } = await scene.cluster.command<{ result: { records: number } }>(...words)
  assert.equal(result.records, lines.filter((line) => /^\{"position":.*,"proof":"/.test(line)).length)
  const owed = commands.findLast(isOwed)?.position
  if (owed !== undefined) {
    const forged = lines.map((line) => (line.startsWith(`{"position":"${owed}"`) ? asWithheld(line) : line))
    writeFileSync(file, resigned(forged, log.identity!, log.cluster).join(''))
    const namesIt = ({ message }: Error): boolean => message.includes('ERR_EXPORT_INCOMPLETE') && message.includes(owed)
    await assert.rejects(scene.cluster.command(...words), namesIt, 'an export that calls a live record erased')
  }
  rmSync(file)
}
