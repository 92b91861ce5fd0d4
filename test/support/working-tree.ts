/** Copies the checkout for tests that install into it or clone it. */
import { execFileSync } from 'node:child_process'
import { cpSync, existsSync } from 'node:fs'
import { join } from 'node:path'
import { root } from '../../scripts/pack/entries.ts'

/** Makes a git repository whose one commit has the files of this checkout, including changes that are not committed. */
export function commitWorkingTree(repository: string): void {
  const git = (cwd: string, ...args: string[]) => execFileSync('git', args, { cwd, encoding: 'utf8' })
  const listed = git(root, 'ls-files', '-z', '--cached', '--others', '--exclude-standard')
  for (const file of listed.split('\0').slice(0, -1)) {
    if (existsSync(join(root, file))) cpSync(join(root, file), join(repository, file))
  }
  git(repository, 'init', '--quiet', '--initial-branch=main')
  git(repository, 'add', '--all', '--force')
  const author = ['-c', 'user.name=Test', '-c', 'user.email=test@example.org', '-c', 'commit.gpgSign=false']
  git(repository, ...author, 'commit', '--quiet', '--message=Working tree')
}
