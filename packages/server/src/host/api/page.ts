/**
 * The page of packages/web as static files. It reads what every client can read, and verifies it in the browser.
 *
 * `npm run page` builds it, and so does an installation.
 */
import { readFile, stat } from 'node:fs/promises'
import { emptyBytes } from '@cipherlog/core'
import { bodyOf, textResponse, type TrailResponse } from './trail-http.ts'

/** The path is the same in a checkout and in an installation. */
const folder = new URL('../../../../web/dist/', import.meta.url)

const html = 'text/html; charset=utf-8'
const javascript = 'text/javascript; charset=utf-8'
const files: Readonly<Record<string, { readonly name: string; readonly type: string }>> = {
  '/': { name: 'index.html', type: html },
  '/page.css': { name: 'page.css', type: 'text/css; charset=utf-8' },
  '/page.js': { name: 'page.js', type: javascript },
  '/audit-worker.js': { name: 'audit-worker.js', type: javascript },
  '/icon.svg': { name: 'icon.svg', type: 'image/svg+xml' },
  // The same page as one file, to save or to serve from another host.
  '/cipherlog.html': { name: 'cipherlog.html', type: html },
}

/** Each file is held in memory once, and all responses share it. */
const kept = new Map<string, { readonly changedAt: number; readonly bytes: Uint8Array }>()

export const isPageFile = (path: string): boolean => Object.hasOwn(files, path)

/** @param path - one for which {@link isPageFile} holds. @param known - the header `if-none-match`. */
export async function pageResponse(path: string, known: string | undefined): Promise<TrailResponse> {
  const { name, type } = files[path]!
  const bytes = await read(name)
  if (bytes === undefined) return textResponse(404, 'the page is not built; run `npm run page` in this checkout')
  const headers = {
    // After an update of the node the browser must fetch all files again.
    'cache-control': 'no-cache',
    etag: `"${bytes.length}-${kept.get(name)!.changedAt}"`,
    // The page itself contains the rest of its policy, for hosts that send no headers.
    'content-security-policy': "frame-ancestors 'none'",
  }
  if (known === headers.etag) return { status: 304, headers, body: bodyOf(emptyBytes) }
  return {
    status: 200,
    headers: { ...headers, 'content-type': type, 'content-length': String(bytes.length) },
    body: bodyOf(bytes),
  }
}

/** Undefined if there is no such file. */
async function read(name: string): Promise<Uint8Array | undefined> {
  const url = new URL(name, folder)
  try {
    const { mtimeMs: changedAt } = await stat(url)
    if (kept.get(name)?.changedAt !== changedAt) kept.set(name, { changedAt, bytes: await readFile(url) })
    return kept.get(name)!.bytes
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    throw error
  }
}
