import { chmodSync, mkdirSync, mkdtempSync, readdirSync, realpathSync, rmSync } from 'node:fs'
import { statSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { compileCacheFolder } from './compile-cache.ts'

const user = process.geteuid?.()

function newHome(): string {
  const home = realpathSync(mkdtempSync(join(tmpdir(), 'cipherlog-home-')))
  onTestFinished(() => rmSync(home, { recursive: true }))
  return home
}

test('the compile cache is a private folder in the cache of the user, where files have owners', () => {
  const HOME = newHome()
  const folders = [{ HOME }, { HOME, XDG_CACHE_HOME: join(HOME, 'other') }].map((env) => compileCacheFolder(env, user))
  const expected = ['.cache', 'other'].map((cache) => [join(HOME, cache, 'cipherlog', 'compiled'), 0o700])
  expect(folders.flatMap((folder) => (folder === undefined ? [] : [[folder, statSync(folder).mode & 0o777]]))).toEqual(
    user === undefined ? [] : expected,
  )
})

test.each([
  ['.', 0o777],
  ['.cache', 0o770],
  ['.cache/cipherlog', 0o707],
  ['.cache/cipherlog/compiled', 0o1777],
])('there is no compile cache if others can write %s', (open, mode) => {
  const HOME = newHome()
  mkdirSync(join(HOME, '.cache/cipherlog/compiled'), { recursive: true, mode: 0o700 })
  chmodSync(join(HOME, open), mode)
  expect(compileCacheFolder({ HOME }, user)).toBeUndefined()
})

test('there is no compile cache in the folder of another user, behind a link, or where none can be made', () => {
  const [owned, linked, blocked] = [newHome(), newHome(), newHome()]
  expect(compileCacheFolder({ HOME: owned }, (user ?? 0) + 1)).toBeUndefined()
  symlinkSync(newHome(), join(linked, '.cache'), 'junction')
  writeFileSync(join(blocked, '.cache'), '')
  for (const env of [{ HOME: linked }, { HOME: blocked }, {}, { XDG_CACHE_HOME: 'relative' }])
    expect(compileCacheFolder(env, user)).toBeUndefined()
  expect(readdirSync(join(linked, '.cache'))).toEqual([])
})

test('a missing home is not made', () => {
  const above = newHome()
  expect([compileCacheFolder({ HOME: join(above, 'missing') }, user), readdirSync(above)]).toEqual([undefined, []])
})

test.each(['NODE_COMPILE_CACHE', 'NODE_DISABLE_COMPILE_CACHE'])('with %s, no folder is made', (name) => {
  const HOME = newHome()
  expect([compileCacheFolder({ HOME, [name]: '1' }, user), readdirSync(HOME)]).toEqual([undefined, []])
})
