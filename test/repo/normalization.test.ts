/** The runtime's normalization takes quadratic time on some texts, so one function guards it for all callers. */
import { readFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { expect, test } from 'vitest'
import { globSync } from '../support/glob.ts'

const packages = join(import.meta.dirname, '../../packages')

test('only normalized() calls the normalization of the runtime', () => {
  const callers = globSync(join(packages, '*/src/**/*.ts'))
    .filter((path) => !/\.(test|fixture)\.ts$/.test(path))
    .filter((path) => /\.normalize\b(?!\.ts)/.test(readFileSync(path, 'utf8')))
  expect(callers.map((path) => relative(packages, path))).toEqual([join('core', 'src', 'normalize.ts')])
})
