/** Each form of a reference that {@link brokenReferences} understands, leading somewhere and nowhere. */
import { describe, expect, test } from 'vitest'
import { brokenReferences, type References } from './references.ts'

describe('brokenReferences()', () => {
  const page = '# Parts\n\n## The `first` part, 1\n\n```\n# no heading\n```\n\n## Twice\n\n## Twice\n'
  const files: Readonly<Record<string, string>> = { 'docs/parts.md': page, 'packages/a/README.md': '## Bytes\n' }
  const known: References = { exists: (path) => path in files || path === 'docs', read: (path) => files[path] }

  test.each([
    ['packages/a/src/b.ts', '// docs/part.md says why'],
    ['packages/a/src/b.ts', '// see docs/parts.md "The second part"'],
    ['packages/a/src/b.ts', '/**\n * (docs/parts.md "The\n * second part")\n */'],
    ['packages/a/src/b.ts', '// README.md, "Bits"'],
    ['docs/a.md', 'as docs/parts.md "no heading" says'],
    ['docs/a.md', '[parts](part.md)'],
    ['docs/a.md', '[parts](parts.md#second)'],
    ['docs/a.md', '[parts](parts.md#twice-2)'],
    ['docs/parts.md', '[above](#second)'],
  ])('in %s: %j is broken', (path, text) => {
    expect(brokenReferences(path, text, known)).toHaveLength(1)
  })

  test.each([
    ['packages/a/src/b.ts', '// docs/parts.md says why'],
    ['packages/a/src/b.ts', '/**\n * (docs/parts.md "The first\n * part, 1")\n */'],
    ['packages/a/src/b.ts', '// README.md, "Bytes"'],
    ['packages/a/src/b.ts', '// https://github.com/other/project/blob/main/docs/other.md "Title"'],
    [
      'docs/a.md',
      '[parts](parts.md#the-first-part-1), [again](parts.md#twice-1), [all](../docs), [out](https://a.b/c.md)',
    ],
  ])('in %s: %j resolves', (path, text) => {
    expect(brokenReferences(path, text, known)).toEqual([])
  })
})
