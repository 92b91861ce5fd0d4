/** The part of the changelog that must tell the users of the newest release about each break. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'

/** The section Unreleased, with each run of white space as one space. It is empty in a release. */
export function readUnreleased(): string {
  const sections = readFileSync(join(import.meta.dirname, '../../CHANGELOG.md'), 'utf8').split(/^## /m)
  return (sections.find((section) => section.startsWith('Unreleased')) ?? '').replaceAll(/\s+/g, ' ')
}
