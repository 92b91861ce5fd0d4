/** Files, in a namespace that keeps only the newest values. A file is whole or absent, and leaves no parts behind. */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Cipherlog, FileDone } from '@cipherlog/client'
import { CipherlogError, toHex } from '@cipherlog/core'
import { partitionErasuresSince, transactionsSince } from '@cipherlog/registry'
import { partBytes, partsMax } from '../../../packages/value/src/file-manifest.ts'
import { Layout } from '../../../packages/client/src/files/layout.ts'
import { lies, lyingDial, type LieName } from '../../support/dishonest/replica.ts'
import { storedKeysOf } from '../../support/dishonest/writer.ts'
import { filesNamespace as namespace, targetOf, type FileVersion } from '../model.ts'
import type { Scene } from '../scene.ts'
import { rulesOf, splitWithin } from './cluster.ts'
import { bearsLiar } from './dishonest.ts'
import { erased, erasing } from './erasing.ts'
import { bytesOf, checkFile, checkFiles, filesOf } from './file-checks.ts'
import { keys } from './keys.ts'
import { killedAfter, oneOf, operation, partition, skipped, stated, subject, type Taken } from './operation.ts'
import { erasePartition } from './partitions.ts'

/** The guest has no grant for this namespace. */
const by = oneOf('veteran', 'veteran', 'fresh', 'admin')
const target = { partition, name: oneOf('ada', 'ada', 'søren') }
const [smallBytes, largeBytes] = [5000, 2 * partBytes + 5000]

interface FileStep {
  readonly partition?: string | undefined
  readonly name: string
  readonly subject?: string | undefined
  readonly hours?: number | undefined
}

export const files = {
  /** With `killedAfter`, the command stores it. */
  putFile: operation(
    'alone',
    8,
    {
      by,
      ...target,
      subject,
      hours: oneOf(undefined, undefined, 1, 72),
      size: oneOf(0, smallBytes, smallBytes, largeBytes),
      killedAfter,
    },
    async (scene, step) => {
      if (!(await createNamespace(scene))) return skipped
      const file = newFile(scene, step, step.size)
      if (step.killedAfter === undefined) return upload(scene, await scene.handle(step.by), file)
      const path = join(scene.folder, `file-${file.n}`)
      writeFileSync(path, bytesOf(file))
      const flags = Object.entries({
        partition: step.partition,
        subject: step.subject,
        'expires-in': step.hours && `${step.hours}h`,
      }).flatMap(([flag, value]) => (value === undefined ? [] : [`--${flag}`, String(value)]))
      if (step.subject === undefined) flags.push('--without-subject')
      if (step.hours === undefined) flags.push('--without-expiry')
      scene.model.stored.uploadKilledAt = scene.model.hour
      const { result } = await scene.cluster.run<FileDone>(step, 'files', 'put', namespace, step.name, path, ...flags)
      file.position = result.position
    },
  ),

  /** Something happens before the last part of an upload. With `furtherParts`, its parts have a session of their own by then. */
  interruptUpload: operation(
    'alone',
    6,
    {
      ...target,
      furtherParts: oneOf(undefined, undefined, 8),
      meanwhile: oneOf(
        'kill',
        'kill',
        'erase',
        'eraseSubject',
        'erasePartition',
        'split',
        'rotate',
        'rotateNames',
        'sweep',
      ),
    },
    async (scene, step) => {
      if (!(await createNamespace(scene))) return skipped
      const isOfTenant = step.meanwhile === 'erasePartition'
      if (isOfTenant && (await rulesOf(scene)) < partitionErasuresSince) return skipped
      const { cluster, model } = scene
      const file = newFile(
        scene,
        { ...step, ...(isOfTenant && { partition: 'bank' }), subject: 'bob' },
        largeBytes + (step.furtherParts ?? 0) * partBytes,
      )
      const [log, admin] = [await cluster.open(), await scene.handle('admin')]
      const uploading = upload(
        scene,
        log,
        file,
        {
          kill: () => cluster.close([log]),
          erase: () => erase(scene, admin, step),
          eraseSubject: () => erasing.eraseSubject.run(scene, { by: 'admin', subject: 'bob' }),
          erasePartition: () => erasePartition(scene, { by: 'admin', partition: 'bank', namespaces: [namespace] }),
          split: () => split(scene),
          rotate: () => keys.rotate.run(scene, { namespace: 'people', by: 'command' }),
          rotateNames: () => keys.rotateNames.run(scene, {}),
          sweep: () => filesOf(admin, step).sweep(),
        }[step.meanwhile],
      )
      if (step.meanwhile === 'kill') {
        model.stored.uploadKilledAt = model.hour
        await assert.rejects(uploading, CipherlogError)
      } else if (step.meanwhile.startsWith('erase')) await assert.rejects(uploading, { code: 'ERR_FILE_ABANDONED' })
      else await uploading
      await cluster.close([log])
      await checkFile(scene, admin, file)
    },
  ),

  removeFile: operation('write', 4, { by, ...target, erases: oneOf(false, true) }, async (scene, step) => {
    if (scene.model.stored.files === undefined) return skipped
    const log = await scene.handle(step.by)
    if (step.erases) return erase(scene, log, step)
    const file = scene.model.file({ ...step, namespace })
    assert.equal(await filesOf(log, step).delete(step.name), file !== undefined, 'whether a deleted file was there')
    if (file !== undefined) file.isDeleted = true
  }),

  readFiles: operation('read', 3, { by }, async (scene, step) =>
    scene.model.stored.files === undefined ? skipped : checkFiles(scene, await scene.handle(step.by)),
  ),

  /** An import refuses the export of files, or leaves them out. */
  importFiles: operation('alone', 1, { skipsFiles: oneOf(false, true) }, async (scene, { skipsFiles }) => {
    const { cluster, model } = scene
    if (model.stored.files?.some((file) => model.file(file) === file) !== true) return skipped
    const path = join(scene.folder, `files-${scene.next()}.jsonl`)
    await cluster.command('export', namespace, '--out', path)
    const words = ['import', namespace, path, '--name-field', 'cipherlog.name']
    if (skipsFiles) assert.equal((await cluster.command<{ records: number }>(...words, '--skip-files')).records, 0)
    else await assert.rejects(cluster.command(...words), /is a record of a file/)
    await checkFiles(scene, await scene.handle('admin'))
  }),

  /** A writer leaves the record of an upload with two million parts, of which one exists. */
  forgeUpload: operation('alone', 1, { by }, async (scene, step) => {
    if (scene.model.stored.files === undefined) return skipped
    const log = await scene.handle(step.by)
    const layout = new Layout(log, { namespace, partition: undefined })
    const forged = { file: layout.fileOf('forged'), id: String(scene.next()).padStart(32, '0'), parts: partsMax - 250 }
    await layout.partsOf(forged).put(String(forged.parts - 1), 'a part')
    await layout.loose.put(forged.id, forged)
    await filesOf(log, {}).sweep()
    assert.deepEqual((await layout.partsOf(forged).page()).entries, [], 'the parts of a forged upload')
  }),

  splitFiles: operation('change', 2, {}, split),

  /** Once the leases of killed uploads have expired, only the parts of files are left. */
  sweepFiles: operation('write', 3, { by }, async (scene, step) => {
    const { model } = scene
    if (model.stored.files === undefined) return skipped
    const log = await scene.handle(step.by)
    await filesOf(log, {}).sweep()
    if (model.stored.uploadKilledAt === model.hour) return checkFiles(scene, log)
    let bytes = 0
    for await (const { value } of log.kv(namespace).list({ allPartitions: true })) {
      if (value instanceof Uint8Array) bytes += value.length
    }
    const expected = model.stored.files.reduce((sum, file) => sum + (model.file(file) === file ? file.size : 0), 0)
    assert.equal(bytes, expected, 'the bytes of all parts')
  }),

  /** Each call gives the true result, or fails. An erasure that has failed is repeated. */
  faultyFileReplica: operation(
    'alone',
    3,
    { ...target, lie: oneOf(...(Object.keys(lies) as LieName[])) },
    async (scene, step) => {
      const { cluster } = scene
      const admin = await scene.handle('admin')
      if (!(await bearsLiar(admin)) || !(await createNamespace(scene))) return skipped
      const file = newFile(scene, { ...step, subject: 'bob' }, smallBytes)
      await upload(scene, admin, file)
      const log = await cluster.open(undefined, lyingDial(lies[step.lie]))
      const hasFailed = (error: unknown): true => {
        // The SDK works around the other lies.
        if (step.lie !== 'blames the writer' || !(error instanceof CipherlogError)) throw error
        return true
      }
      await filesOf(log, step).sweep().catch(hasFailed)
      await checkFile(scene, log, file, true).catch(hasFailed)
      if ((await erase(scene, log, step).catch(hasFailed)) === true) await erase(scene, admin, step)
      await cluster.close([log])
      await checkFile(scene, admin, file)
    },
  ),
}

/** @returns false if the rules do not allow files. */
async function createNamespace(scene: Scene): Promise<boolean> {
  if (scene.model.stored.files !== undefined) return true
  if ((await rulesOf(scene)) < transactionsSince) return false
  const keyset = toHex((await scene.handle('admin')).view.current.registry.namespace('people')!.keyset)
  await scene.cluster.command(
    'namespaces',
    'create',
    namespace,
    '--machine',
    'kv',
    '--keep',
    'newest',
    '--keyset',
    keyset,
    '--yes',
  )
  scene.model.stored.files = []
  return true
}

function newFile(scene: Scene, { partition, name, subject, hours }: FileStep, size: number): FileVersion {
  const expiresAt = hours && scene.model.hour + hours
  const file = { namespace, partition, name, subject, expiresAt, size, n: scene.next(), pieces: [] }
  scene.model.stored.files!.push(file)
  return file
}

async function upload(
  { cluster, model }: Scene,
  log: Cipherlog,
  file: FileVersion,
  meanwhile?: () => Promise<unknown>,
): Promise<void> {
  const { name, subject, expiresAt } = file
  const bytes = bytesOf(file)
  const pauseAt = Math.max(bytes.length - (bytes.length % partBytes), 2 * partBytes)
  async function* source() {
    yield bytes.subarray(0, pauseAt)
    // All parts but the first may still be in flight, and arrive after an erasure.
    file.pieces.push(...cluster.wire.takeParts(1))
    await meanwhile?.()
    yield bytes.subarray(pauseAt)
  }
  cluster.wire.takeParts()
  const options = stated({ subject, hours: expiresAt && expiresAt - model.hour })
  // Small bytes that are at hand take no lease.
  const given = meanwhile === undefined && file.n % 2 === 0 ? bytes : source()
  file.position = (await filesOf(log, file).put(name, given, options)).position
  file.pieces.push(...cluster.wire.takeParts())
  assert.ok(file.pieces.length >= file.size / partBytes, 'the wire has missed parts')
}

async function erase(scene: Scene, log: Cipherlog, step: FileStep): Promise<void> {
  erased(scene, targetOf({ ...step, namespace }), await filesOf(log, step).erase(step.name))
}

/** Splits in the middle of the namespace, so that manifests and parts come to lie in different groups. */
async function split(scene: Scene): Taken {
  if (scene.model.stored.files === undefined) return skipped
  const stored = await storedKeysOf(await scene.handle('admin'), namespace)
  const prefix = stored.sort((a, b) => Buffer.compare(a, b))[stored.length >> 1]?.subarray(0, 4)
  return prefix === undefined ? skipped : splitWithin(scene, namespace, prefix)
}
