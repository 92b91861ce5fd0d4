/** Compares stored files with the model. */
import assert from 'node:assert/strict'
import { buffer } from 'node:stream/consumers'
import type { Cipherlog, Files } from '@cipherlog/client'
import { filesNamespace, type FileVersion, type Target } from '../model.ts'
import type { Scene } from '../scene.ts'

export function filesOf(log: Cipherlog, { partition }: Pick<Target, 'partition'>): Files {
  return log.files(filesNamespace, { partition })
}

export function bytesOf({ n, size }: Pick<FileVersion, 'n' | 'size'>): Buffer {
  return Buffer.alloc(size, `the file ${String(n).padStart(4)}`)
}

export async function checkFile({ model }: Scene, log: Cipherlog, target: Target, confirmed = false): Promise<void> {
  const [found, expected] = [await filesOf(log, target).get(target.name, { confirmed }), model.file(target)]
  assert.equal(found?.position, expected?.position, 'the position of a file')
  if (found !== undefined) assert.ok((await buffer(found.stream())).equals(bytesOf(expected!)), 'the bytes of a file')
}

export async function checkFiles(scene: Scene, log: Cipherlog): Promise<void> {
  const { model } = scene
  for (const [partition, versions] of Map.groupBy(model.stored.files ?? [], (file) => file.partition)) {
    const targets = [...new Map(versions.map((file) => [file.name, file])).values()]
    for (const target of targets) await checkFile(scene, log, target)
    const listed: string[] = []
    for await (const { position } of filesOf(log, { partition }).list()) listed.push(position)
    const expected = targets.flatMap((target) => model.file(target)?.position ?? [])
    assert.deepEqual(listed.sort(), expected.sort(), 'the listed files')
  }
}
