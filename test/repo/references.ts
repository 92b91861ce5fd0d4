/**
 * What documents and comments refer to. Two forms are understood: links in Markdown, `[text](../file.md#heading)`, and
 * citations anywhere, `docs/reference/protocol.md "Client sessions"`, whose heading may go on in the next line of a comment.
 */
import { dirname, join } from 'node:path'

/** Text of a file by its path from the repository's root; undefined if there is none. */
export type ReadText = (path: string) => string | undefined

export interface References {
  readonly exists: (path: string) => boolean
  readonly read: ReadText
}

export interface BrokenReference {
  readonly line: number
  readonly says: string
}

/** A document, named from the repository's root or by its file name alone, and perhaps a heading in it. */
const citation = /(?<![\w./-]|\]\()((?:(?:docs|packages|circuits|test)\/[\w./-]+|[\w-]+)\.md)(?:,?[\s*/]+"([^"]+)")?/g
const link = /\]\((?!\w+:)([^)#\s]*)(?:#([^)\s]+))?\)/g

/** References of a file that lead nowhere. @param path - from the repository's root. */
export function brokenReferences(path: string, text: string, { exists, read }: References): BrokenReference[] {
  const found: BrokenReference[] = []
  const report = (at: number, says: string) => found.push({ line: text.slice(0, at).split('\n').length, says })

  for (const { index, 1: document, 2: cited } of text.matchAll(citation)) {
    // A name alone means something only with a heading: other projects have a README.md too.
    if (!document!.includes('/') && cited === undefined) continue
    const places = document!.includes('/') ? [document!] : placesOf(path, document!)
    const pages = places.map(read).filter((page) => page !== undefined)
    const heading = cited?.replaceAll(/\s*\n[\s*/]*/g, ' ')
    if (pages.length === 0) report(index, `${document} does not exist`)
    else if (heading !== undefined && !pages.some((page) => headingsOf(page).includes(heading))) {
      report(index, `${document} has no heading "${heading}"`)
    }
  }

  if (!path.endsWith('.md')) return found
  for (const { index, 1: target, 2: anchor } of text.matchAll(link)) {
    const file = target === '' ? path : join(dirname(path), target!)
    if (!exists(file)) report(index, `${target} does not exist`)
    else if (anchor !== undefined && file.endsWith('.md') && !anchorsOf(read(file)!).includes(anchor)) {
      report(index, `${target}#${anchor} names no heading`)
    }
  }
  return found
}

/** Where a document may be that is cited by its file name: beside the file, or in its package. */
function placesOf(path: string, document: string): string[] {
  const home = /^packages\/[^/]+/.exec(path)?.[0]
  return [join(dirname(path), document), ...(home === undefined ? [] : [join(home, document)])]
}

/** Headings as they are read: without markup. */
function headingsOf(page: string): string[] {
  const outsideCode = page.replaceAll(/^```[^]*?^```$/gm, '')
  return [...outsideCode.matchAll(/^#{1,6} (.+)$/gm)].map(([, title]) =>
    title!.replaceAll(/\[([^\]]*)\]\([^)]*\)/g, '$1').replaceAll('`', ''),
  )
}

/** Anchors of headings as GitHub makes them, where a repeated one gets a number, and those that are written in HTML. */
function anchorsOf(page: string): string[] {
  const seen = new Map<string, number>()
  const ofHeadings = headingsOf(page).map((title) => {
    const anchor = title
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N}\s_-]/gu, '')
      .replaceAll(' ', '-')
    const before = seen.get(anchor) ?? 0
    seen.set(anchor, before + 1)
    return before === 0 ? anchor : `${anchor}-${before}`
  })
  return [...ofHeadings, ...(page.match(/(?<=<a id=")[^"]+/g) ?? [])]
}
