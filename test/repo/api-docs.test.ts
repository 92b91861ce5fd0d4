/** The pages of docs/reference/api say what applications can import: run `npm run api-docs` after a change. */
import { readdirSync, readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import * as client from '@cipherlog/client'
import * as server from '@cipherlog/server'
import { apiFolder, apiPages } from '../../scripts/api-docs.ts'

const pages = apiPages()

test('docs/reference/api holds these pages and no others', () => {
  expect(readdirSync(apiFolder).toSorted()).toEqual([...pages.keys()].toSorted())
})

test.each([...pages])('docs/reference/api/%s is what `npm run api-docs` writes', (name, page) => {
  expect(readFileSync(new URL(name, apiFolder), 'utf8')).toBe(page)
})

test.each([
  ['index.md', client],
  ['server.md', server],
])('%s has every value that its entry exports', (name, entry) => {
  const headings = [...pages.get(name)!.matchAll(/^### (\w+)$/gm)].map(([, heading]) => heading)
  expect(headings).toEqual(expect.arrayContaining(Object.keys(entry)))
})
