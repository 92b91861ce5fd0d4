/** The repository can be checked out and packed on Windows and macOS. test/platforms runs the package there. */
import fs, { readFileSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { join, win32 } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { mainSources } from '../../scripts/pack/build.ts'
import { root } from '../../scripts/pack/entries.ts'
import { npmCommand } from '../../scripts/pack/npm.ts'
import { globSync } from '../support/glob.ts'

test('the prover stays out of the main package, also where `glob` returns backslashes', async () => {
  const expected = await mainSources()
  expect(expected).toContain('packages/core/src/index.ts')
  expect(expected.filter((file) => file.startsWith('packages/prover'))).toEqual([])
  const { glob } = fs.promises
  const onWindows = vi.spyOn(fs.promises, 'glob').mockImplementation(async function* (pattern) {
    for await (const file of glob(pattern, { cwd: root })) yield win32.normalize(file)
    return undefined
  })
  syncBuiltinESMExports()
  onTestFinished(() => {
    onWindows.mockRestore()
    syncBuiltinESMExports()
  })
  expect((await mainSources()).toSorted()).toEqual(expected.toSorted())
  expect(onWindows).toHaveBeenCalled()
})

test('npm is started through Node, because Windows has it only as a batch file', () => {
  const path = String.raw`C:\Program Files\nodejs\node_modules\npm\bin\npm-cli.js`
  expect(npmCommand(['pack'], { npm_execpath: path })).toEqual([process.execPath, [path, 'pack']])
  expect(npmCommand(['pack'], { npm_execpath: '/usr/lib/yarn.js' })).toEqual(['npm', ['pack']])
})

test('git checks out the same line endings on every system', () => {
  expect(readFileSync(join(root, '.gitattributes'), 'utf8')).toMatch(/^\* text=auto eol=lf$/m)
})

test('no two paths differ only in case, and Windows allows every name', () => {
  const paths = globSync('{bench,circuits,deploy,docs,examples,packages,scripts,test}/**', {
    cwd: root,
    exclude: ['**/node_modules'],
  })
  const twins = [...Map.groupBy(paths, (path) => path.toLowerCase()).values()].filter(({ length }) => length > 1)
  expect(twins).toEqual([])
  expect(paths.filter((path) => /[<>:"|?*]|\/(?:aux|con|nul|prn|com\d|lpt\d)(?:\.|$)/i.test(path))).toEqual([])
})

test('the packages rename through `@cipherlog/core/rename`, which waits for readers on Windows', () => {
  const users = globSync('packages/*/src/**/*.ts', { cwd: root })
    .filter((path) => !/\.(?:test|fixture)\.ts$/.test(path))
    .filter((path) => /\brename\b[\w\s,]*\} from 'node:fs/.test(readFileSync(join(root, path), 'utf8')))
  expect(users).toEqual([])
})
