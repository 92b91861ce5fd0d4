import { execFileSync } from 'node:child_process'
import { join, resolve } from 'node:path'
import { shown } from '@cipherlog/common/shown-path'
import { needsUnix, testUnless } from '@cipherlog/testkit/skipping'
import { expect, vi } from 'vitest'
import { movingSteps } from './init.ts'

testUnless(needsUnix('the paths'))('paths are shown as absolute if the working directory is /, as in a service', () => {
  const cwd = vi.spyOn(process, 'cwd').mockReturnValue('/')
  expect(shown('/var/lib/cipherlog')).toBe('/var/lib/cipherlog')
  cwd.mockReturnValue('/var')
  expect(shown('/var/lib/cipherlog')).toBe('lib/cipherlog')
  cwd.mockRestore()
})

testUnless(needsUnix('the shell'))('a path is shown quoted, so that a shell reads it as one word', () => {
  for (const path of ['.cipherlog/hosts/1', 'my logs/hosts/1', "it's/$HOME & more/1", resolve('/tmp/a b')]) {
    const typed = shown(resolve(path))
    expect(execFileSync('sh', ['-c', `printf '%s' ${typed}`], { encoding: 'utf8' })).toBe(path)
  }
  expect(movingSteps(join(process.cwd(), 'my logs/1'), '::1')[0]).toContain("scp -r 'my logs/1' [::1]:cipherlog")
})
