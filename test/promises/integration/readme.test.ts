/**
 * What the README shows is what runs: its example against a real cluster of processes, here with the sources of this
 * checkout; `package.test.ts` runs it in an application.
 */
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { readFile, symlink } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { decodeTrustPolicy, verifyDisclosure } from '@cipherlog/client/verify'
import { suites } from '@cipherlog/format'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { dist, writeSourceEntries } from '../../../scripts/pack/entries.ts'
import { createKv, passphrase, startProcesses, type ProcessCluster } from '../../integration/processes.ts'

const root = new URL('../../../', import.meta.url)
const example = new URL('examples/first-steps.ts', root)

let cluster: ProcessCluster
beforeAll(async () => {
  cluster = await startProcesses()
})
afterAll(async () => cluster.close())

test('the README shows examples/first-steps.ts, word for word', async () => {
  const readme = await readFile(new URL('README.md', root), 'utf8')
  const shown = /<!-- first-steps -->\n```ts\n([\s\S]*?)```\n<!-- \/first-steps -->/.exec(readme)?.[1]
  expect(shown).toBe(await readFile(example, 'utf8'))
  expect(shown!.split('\n').filter((line) => line !== '').length).toBeLessThanOrEqual(13)
})

test('the example works as described', async () => {
  await createKv(cluster, 'orders')
  const { keyset } = await cluster.operator.createKeyset({ suite: suites.elgamalBjj, readers: [cluster.log.keyring] })
  await cluster.operator.createNamespace({
    name: 'revenue',
    machine: 'counter',
    suite: suites.elgamalBjj,
    keyset,
  })
  // `npm ci` has written them, unless this checkout is older than they are.
  if (!existsSync(join(dist, 'index.js'))) await writeSourceEntries()
  const folder = dirname(cluster.directory)
  await symlink(cluster.directory, join(folder, '.cipherlog'))
  const { stdout } = await promisify(execFile)(process.execPath, [fileURLToPath(example)], {
    cwd: folder,
    env: { ...process.env, CIPHERLOG_PASSPHRASE: passphrase },
  })
  const disclosure = await readFile(join(folder, 'order-42.disclosure'))
  const trustPolicy = decodeTrustPolicy(await readFile(join(cluster.directory, 'trust-policy.cbor')))
  expect(verifyDisclosure({ disclosure, trustPolicy })).toMatchObject({ name: 'order-42', value: { total: 1999 } })
  expect(stdout).toContain('total: 1999')
  expect(stdout).toContain('revenue 1999n')
})
