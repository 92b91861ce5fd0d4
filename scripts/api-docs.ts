/** Writes docs/reference/api, the reference of what applications import, from the sources and their doc comments. */
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { entryPage } from './api-docs/page.ts'
import { fileOf, publicEntries } from './pack/entries.ts'

/** Where the pages stand; all of them are generated. */
export const apiFolder = new URL('../docs/reference/api/', import.meta.url)

const firstSentence = (text: string): string => /^.*?\.(?=\s|$)/s.exec(text)![0].replaceAll(/\s+/g, ' ')

/** Pages by file name. */
export function apiPages(): ReadonlyMap<string, string> {
  const pages = new Map<string, string>()
  const rows = publicEntries.map((entry) => {
    const specifier = `cipherlog${entry.name.slice(1)}`
    const { introduction, names, text } = entryPage(specifier, entry.source)
    const file = `${fileOf(entry)}.md`
    pages.set(file, text)
    return `| [${specifier}](${file}) | ${firstSentence(introduction)} | ${names.length} |`
  })
  const index = `# API

What the package \`cipherlog\` exports, by the name that an application imports. The pages are generated from the sources:
\`npm run api-docs\`. Errors are in [ERRORS.md](../../ERRORS.md), commands in [packages/cli](../../../packages/cli/README.md).

| import | what | names |
| --- | --- | ---: |
${rows.join('\n')}
`
  return pages.set('README.md', index)
}

if (import.meta.main) {
  rmSync(apiFolder, { recursive: true, force: true })
  mkdirSync(apiFolder)
  for (const [name, page] of apiPages()) writeFileSync(new URL(name, apiFolder), page)
}
