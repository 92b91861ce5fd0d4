/** Keeps folders with secrets out of git. They are often made inside an application's repository. */
import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { unlessMissing } from '@cipherlog/core/files'

/** Files that mark a folder as one that a command has made. */
const secretFiles = ['me.keyring', 'node.keys', 'witness.key']
const reason = '# This folder holds secret keys of Cipherlog. Do not commit them.\n'
/** For a folder that also holds the user's own files, which `*` would hide from git. */
const secretPatterns = ['/me.*', '/node.keys*', '/witness.key', '/nodes/', '/hosts/', '/imports/']

/** Creates a folder for secrets, with a `.gitignore`. */
export async function makeSecretFolder(directory: string): Promise<void> {
  await mkdir(directory, { recursive: true })
  await ignoreInGit(directory)
}

/** Gives a folder a `.gitignore`, unless it has one or cannot be written. */
export async function ignoreInGit(directory: string): Promise<void> {
  const names = await readdir(directory)
  const isOwn = names.length === 0 || (!names.includes('.git') && names.some((name) => secretFiles.includes(name)))
  try {
    const patterns = isOwn ? ['*'] : secretPatterns
    await writeFile(join(directory, '.gitignore'), `${reason}${patterns.join('\n')}\n`, { flag: 'wx' })
  } catch (error) {
    if (!['EEXIST', 'EACCES', 'EPERM', 'EROFS'].includes((error as NodeJS.ErrnoException).code ?? '')) throw error
  }
}

/** `rm -rf folder/*` leaves the `.gitignore` behind. Removes it if it is all that the folder has, and is not the user's own. */
export async function removeLeftGitIgnore(directory: string): Promise<void> {
  if ((await unlessMissing(readdir(directory)))?.join() !== '.gitignore') return
  const file = join(directory, '.gitignore')
  if ((await readFile(file, 'utf8')).startsWith(reason)) await rm(file)
}
