/** Gives the software its version number in every file that names it: `npm run set-version -- 0.3.0`. */
import { globSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

const root = join(import.meta.dirname, '..')
const number = String.raw`\d+\.\d+\.\d+`
const after = (prefix: string): RegExp => new RegExp(`(?<=${prefix})${number}`, 'gm')
const ownPackage = String.raw`"(?:cipherlog|@cipherlog/[a-z]+)"`

/** Files by their patterns, and where each has the number. */
const locations: readonly (readonly [files: string, at: RegExp])[] = [
  ['{.,packages/*,packages/prover/install}/package.json', after(`^  "version": "|${ownPackage}: "`)],
  ['package-lock.json', after(String.raw`"name": ${ownPackage},\n +"version": "|${ownPackage}: "`)],
  ['packages/server/src/host/node.ts', after(`nodeVersion: string = '`)],
  ['docs/reference/api/cipherlog.server.md', after(`nodeVersion: string = '`)],
  ['deploy/helm/cipherlog/Chart.yaml', after('^(?:version|appVersion): ')],
  ['deploy/{Containerfile,kubernetes.yaml}', after('cipherlog:')],
  ['docs/{coding/install.md,operating/deploy.md}', after('cipherlog-(?:prover-)?')],
]

function* files(): Generator<{ readonly file: string; readonly text: string; readonly at: RegExp }> {
  for (const [pattern, at] of locations) {
    for (const file of globSync(pattern, { cwd: root }))
      yield { file, text: readFileSync(join(root, file), 'utf8'), at }
  }
}

/** The version numbers that each file has for this software. */
export function versionsByFile(): Record<string, string[]> {
  return Object.fromEntries([...files()].map(({ file, text, at }) => [file, [...new Set(text.match(at))]]))
}

if (import.meta.main) {
  const [version = ''] = process.argv.slice(2)
  if (!new RegExp(`^${number}$`).test(version)) throw new Error('Usage: npm run set-version -- MAJOR.MINOR.PATCH')
  for (const { file, text, at } of files()) writeFileSync(join(root, file), text.replaceAll(at, version))
}
