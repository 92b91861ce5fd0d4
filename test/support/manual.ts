/** Reads the code of the manual's pages, and gives it a folder in which `cipherlog` resolves as in an application. */
import { existsSync } from 'node:fs'
import { mkdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { dist, root, writeSourceEntries } from '../../scripts/pack/entries.ts'

export interface CodeBlock {
  /** Empty if the block names none. */
  readonly language: string
  readonly code: string
}

/** @param page - a path from the repository's root, or an absolute one. */
export async function codeBlocksOf(page: string): Promise<CodeBlock[]> {
  const text = await readFile(resolve(root, page), 'utf8')
  return [...text.matchAll(/^```(\w*)\n([^]*?)^```$/gm)].map(([, language, code]) => ({
    language: language!,
    code: code!,
  }))
}

/** A page that does not connect gets the `log` of the page on connecting. */
export function withConnection(code: string): string {
  if (/^const log = /m.test(code)) return code
  return `import * as sdk from 'cipherlog'\nconst log = await sdk.Cipherlog.open()\n${code}\nawait log.close()\n`
}

/** Links this checkout into `folder` as the package `cipherlog`. No `@cipherlog/…` package resolves there. */
export async function linkPackage(folder: string): Promise<void> {
  // `npm ci` has written the entries, unless this checkout is older than they are.
  if (!existsSync(join(dist, 'index.js'))) await writeSourceEntries()
  await mkdir(join(folder, 'node_modules'))
  await symlink(root, join(folder, 'node_modules/cipherlog'))
  await writeFile(join(folder, 'package.json'), '{ "type": "module" }\n')
}

/** Matches output that contains these whole lines, in this order. In a line, `…` stands for any text. */
export function outputPattern(lines: readonly string[]): RegExp {
  const patterns = lines.map((line) => line.replaceAll(/[\\^$.*+?()[\]{}|]/g, '\\$&').replaceAll('…', '.*'))
  return new RegExp(patterns.map((pattern) => `^${pattern}$`).join('[^]*'), 'm')
}
