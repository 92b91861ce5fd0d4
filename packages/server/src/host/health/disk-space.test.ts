import { tmpdir } from 'node:os'
import { Registry } from 'prom-client'
import { expect, test } from 'vitest'
import { observeDiskSpace } from './disk-space.ts'

test('the metrics say how large the disk of the data is and how much of it is free', async () => {
  const registry = new Registry()
  observeDiskSpace(registry, tmpdir())
  const text = await registry.metrics()
  const [size, free] = ['size', 'free'].map((name) =>
    Number(new RegExp(`^cipherlog_disk_${name}_bytes (\\S+)$`, 'm').exec(text)?.[1]),
  )
  expect(size).toBeGreaterThan(1_000_000)
  expect(free).toBeGreaterThan(0)
  expect(free).toBeLessThanOrEqual(size!)
})

test('a disk that is gone leaves the other series readable', async () => {
  const registry = new Registry()
  observeDiskSpace(registry, '/nobody/mounted/this')
  expect(await registry.metrics()).toMatch(/^cipherlog_disk_free_bytes nan$/im)
})
