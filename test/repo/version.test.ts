/** A version number names one release: a paused replica, `doctor` and the advisories all rely on it. */
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { nodeVersion } from '@cipherlog/server'
import { expect, test } from 'vitest'
import { versionsByFile } from '../../scripts/set-version.ts'
import { releases } from '../released/releases.ts'

test('every file that names the version has the same number', () => {
  const found = versionsByFile()
  expect(Object.keys(found)).toEqual(expect.arrayContaining(['package.json', 'packages/cli/package.json']))
  expect(found).toEqual(Object.fromEntries(Object.keys(found).map((file) => [file, [nodeVersion]])))
})

test('each release from 46edb00b on has a version number of its own, and so has unreleased work', () => {
  const numbered = releases.slice(releases.findIndex(({ name }) => name === '46edb00b'))
  const versions = numbered.map(({ directory }) => {
    const manifest = execFileSync('tar', ['-xzOf', join(directory, 'software.tgz'), 'package/package.json'])
    return (JSON.parse(manifest.toString()) as { version: string }).version
  })
  if (/^## Unreleased/m.test(readFileSync(join(import.meta.dirname, '../../CHANGELOG.md'), 'utf8'))) {
    versions.push(nodeVersion)
  }
  expect([...new Set(versions)]).toEqual(versions)
})
