/**
 * Builds the page of packages/web into its `dist`: files that a node or any static host serves, and `cipherlog.html`, the
 * same page as one file, which also opens from a disk.
 */
import { createHash } from 'node:crypto'
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { rolldown } from 'rolldown'
import { withoutNode } from './browser.ts'
import { sealInside } from './seal.ts'
import { root } from './entries.ts'

const folder = join(root, 'packages/web')

export async function buildPage(): Promise<void> {
  const files = {
    'index.html': await readFile(join(folder, 'page/index.html'), 'utf8'),
    'icon.svg': await readFile(join(folder, 'page/icon.svg'), 'utf8'),
    'page.css': (
      await Promise.all(
        ['page', 'polls', 'audit', 'viewer', 'console'].map((name) =>
          readFile(join(folder, `page/${name}.css`), 'utf8'),
        ),
      )
    ).join('\n'),
    'page.js': await bundle('src/main.ts'),
    // The page starts it from a Blob, because a browser starts no worker from a file on a disk.
    'audit-worker.js': await bundle('src/audit/worker.ts'),
  }
  const dist = join(folder, 'dist')
  await rm(dist, { recursive: true, force: true })
  await mkdir(dist, { recursive: true })
  for (const [name, text] of Object.entries(files)) await writeFile(join(dist, name), text)
  await writeFile(join(dist, 'cipherlog.html'), inOneFile(files))
}

/** One script without imports. */
async function bundle(source: string): Promise<string> {
  const bundle = await rolldown({
    input: join(folder, source),
    platform: 'browser',
    plugins: [sealInside, withoutNode],
    // A script from a Blob has no URL.
    transform: { define: { 'import.meta': '{}' } },
  })
  const { output } = await bundle.generate({ format: 'iife', minify: true, codeSplitting: false })
  await bundle.close()
  return output[0].code
}

type Files = Readonly<Record<'index.html' | 'icon.svg' | 'page.css' | 'page.js' | 'audit-worker.js', string>>

function inOneFile(files: Files): string {
  // HTML would end or nest the element there. All of these occur only in strings and patterns.
  const script = (name: 'page.js' | 'audit-worker.js') => files[name].replaceAll(/<(?=\/script|script|!--)/gi, '\\x3c')
  const [page, worker, style] = [script('page.js'), script('audit-worker.js'), files['page.css']]
  const hash = (text: string) => `'sha256-${createHash('sha256').update(text).digest('base64')}'`
  const replacements: readonly (readonly [string, string])[] = [
    ["script-src 'self'", `script-src ${hash(page)}`],
    ["style-src 'self'", `style-src ${hash(style)}`],
    ["img-src 'self'", 'img-src data:'],
    ['href="icon.svg"', `href="data:image/svg+xml,${encodeURIComponent(files['icon.svg'])}"`],
    ['<link rel="stylesheet" href="page.css" />', `<style>${style}</style>`],
    ['<script src="page.js" defer></script>', ''],
    ['</body>', `<script type="text/plain" id="audit-worker">${worker}</script><script>${page}</script></body>`],
  ]
  return replacements.reduce((html, [from, to]) => {
    if (html.split(from).length !== 2) throw new Error(`${from} is not once in page/index.html.`)
    return html.replace(from, () => to)
  }, files['index.html'])
}
