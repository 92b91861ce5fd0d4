import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { pageFile, placementPage } from '../../scripts/placement-page.ts'

test('docs/figures/placement.html is what `npm run placement-page` writes', () => {
  expect(readFileSync(pageFile, 'utf8')).toBe(placementPage())
})
