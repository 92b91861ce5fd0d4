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

/** The text under a heading, with its subsections. Throws if the page has no such heading. */
export async function sectionOf(page: string, heading: string): Promise<string> {
  const text = await readFile(resolve(root, page), 'utf8')
  // Blocks are matched too, so that a shell comment in one is not taken for a heading.
  const headings = [...text.matchAll(/^```[^]*?^```$|^(#+) (.*)$/gm)].filter(([, marks]) => marks !== undefined)
  const start = headings.find(([, , title]) => title === heading)
  if (!start) throw new Error(`${page} has no heading "${heading}"`)
  const end = headings.find((next) => next.index > start.index && next[1]!.length <= start[1]!.length)
  return text.slice(start.index, end?.index)
}

/**
 * @param page - a path from the repository's root, or an absolute one.
 * @param heading - without its `#` marks. Selects the blocks of that section and its subsections.
 */
export async function codeBlocksOf(page: string, heading?: string): Promise<CodeBlock[]> {
  const text = heading === undefined ? await readFile(resolve(root, page), 'utf8') : await sectionOf(page, heading)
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
