/** A version number names one release: a paused replica, `doctor` and the advisories all rely on it. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { nodeVersion } from '@cipherlog/server'
import { expect, test } from 'vitest'
import { versionsByFile } from '../../scripts/set-version.ts'
import { releases } from '../released/releases.ts'

const changelog = readFileSync(join(import.meta.dirname, '../../CHANGELOG.md'), 'utf8')

test('every file that names the version has the same number', () => {
  const found = versionsByFile()
  expect(Object.keys(found)).toEqual(expect.arrayContaining(['package.json', 'packages/cli/package.json']))
  expect(found).toEqual(Object.fromEntries(Object.keys(found).map((file) => [file, [nodeVersion]])))
})

test('each release from 46edb00b on has a version number of its own, and so has unreleased work', () => {
  const numbered = releases.slice(releases.findIndex(({ name }) => name === '46edb00b'))
  const versions = numbered.map(({ version }) => version)
  if (/^## Unreleased/m.test(changelog)) versions.push(nodeVersion)
  expect([...new Set(versions)]).toEqual(versions)
})

test('each release that the changelog names with its commit is checked, under the same number', () => {
  const headings = releases.map(({ version, name }) => `## ${version} (${name})`)
  expect(changelog.match(/^## [\d.]+ \(\w+\)/gm)).toEqual(headings.toReversed())
})
