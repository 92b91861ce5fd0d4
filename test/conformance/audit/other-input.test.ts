/** Input that no trail ever was, and trails in other forms than files. */
import { describe, expect, test } from 'vitest'
import { auditTrail, trailFiles } from '@cipherlog/audit'
import { CipherlogError, utf8 } from '@cipherlog/core'
import { rich, verifier, audit, edited, codes, findings } from './edited-trail.ts'
import { laterReplicas, noteOf } from './rich-trail.ts'

describe('input that is not a real trail', () => {
  test('with a signed size of 2^53 − 1, the audit stops where the files end', async () => {
    const huge = { treeSize: Number.MAX_SAFE_INTEGER, rootHash: rich.rootHash }
    const note = utf8(noteOf(rich.origin, huge, { cosigners: laterReplicas, timeSeconds: 1_700_000_000 }))
    const report = await audit(edited((files) => files.set('checkpoint', note)))
    expect(codes(report)).toContain('ERR_AUDIT_MISSING')
    expect(report.problems.length).toBeLessThan(10)
  })

  test('a tile index of 2^50, levels up to 63 and thousands of files are findings', async () => {
    const report = await audit(
      edited((files) => {
        files.set('tile/0/x001/x125/x899/x906/x842/624', new Uint8Array(8192))
        files.set('tile/entries/x001/x125/x899/x906/x842/624.p/3', new Uint8Array(6))
        files.set('tile/63/000.p/1', new Uint8Array(32))
        for (let i = 0; i < 5000; i++) files.set(`junk/${i}`, new Uint8Array(0))
      }),
    )
    expect(report.valid).toBe(true)
    expect(report.findings).toHaveLength(1001)
    expect(report.findings.at(-1)).toMatchObject({ code: 'more remarks' })
  })

  test('a list of thousands of problems is truncated, and the report stays invalid', async () => {
    const report = await audit(edited((files) => files.get('tile/0/000')!.fill(1)))
    expect(codes(report).filter((code) => code === 'ERR_AUDIT_LEAF')).toHaveLength(256)
  })

  test('unreadable files and files of the wrong length are reported, and never crash the audit', async () => {
    const source = trailFiles(rich.files)
    for (const path of rich.files.keys()) {
      for (const read of [
        () => Promise.reject(new CipherlogError('ERR_AUDIT_SOURCE', 'EACCES')),
        () => Promise.resolve(new Uint8Array(1)),
      ]) {
        const report = await auditTrail(
          {
            list: () => source.list(),
            read: (file, ...range) => (file === path ? read() : source.read(file, ...range)),
          },
          { trustPolicy: rich.trustPolicy, verifier, replay: false },
        )
        expect(report.problems).toContainEqual(expect.objectContaining({ code: 'ERR_AUDIT_SOURCE', where: path }))
      }
    }
  })

  test('files above the size limits are refused without being read', async () => {
    const source = trailFiles(rich.files)
    const listed = await source.list()
    for (const [path, code] of [
      ['checkpoint', 'ERR_AUDIT_LIMIT'],
      ['policy-chain', 'ERR_AUDIT_LIMIT'],
      ['tile/0/000', 'ERR_AUDIT_LIMIT'],
      ['tile/entries/000', 'ERR_AUDIT_LIMIT'],
      ['tile/bundle/000', 'ERR_AUDIT_PACK'],
      ['tile/body/000', 'ERR_AUDIT_PACK'],
    ] as const) {
      const report = await auditTrail(
        {
          list: () => Promise.resolve(listed.map((file) => (file.path === path ? { path, bytes: 2 ** 50 } : file))),
          read(file, start, length) {
            expect(length).toBeLessThan(2 ** 24)
            return source.read(file, start, length)
          },
        },
        { trustPolicy: rich.trustPolicy, verifier, replay: false },
      )
      expect(report.problems).toContainEqual(expect.objectContaining({ code, where: path }))
    }
  })

  test('anything but a regular file is reported, and then treated as missing', async () => {
    const source = trailFiles(rich.files)
    const listed = await source.list()
    const report = await auditTrail(
      {
        ...source,
        list: () =>
          Promise.resolve(
            listed.map((file) => (file.path === 'tile/0/000' ? { path: file.path, bytes: undefined } : file)),
          ),
      },
      { trustPolicy: rich.trustPolicy, verifier, replay: false },
    )
    expect(findings(report)).toContainEqual(['unknown file', 'tile/0/000'])
    expect(report.problems).toContainEqual(expect.objectContaining({ code: 'ERR_AUDIT_MISSING' }))
  })

  test('a source that changes between the audit passes is detected', async () => {
    const source = trailFiles(rich.files)
    for (const [path, change, expected] of [
      ['tile/entries/000', (bytes: Uint8Array) => bytes.slice().fill(0xff, 2, 40), ['ERR_DECODE_TYPE']],
      ['tile/body/001', (bytes: Uint8Array) => bytes.map((byte) => byte ^ 1), ['ERR_AUDIT_PACK', 'ERR_AUDIT_SOURCE']],
      ['tile/bundle/000', (bytes: Uint8Array) => bytes.map((byte) => byte ^ 1), ['ERR_AUDIT_PACK', 'ERR_AUDIT_SOURCE']],
    ] as const) {
      let replaying = false
      const report = await auditTrail(
        {
          ...source,
          async read(file, start, length) {
            const bytes = await source.read(file, start, length)
            return replaying && file === path ? change(bytes) : bytes
          },
        },
        {
          trustPolicy: rich.trustPolicy,
          verifier,
          onProgress: ({ step, done, total }) => (replaying ||= step === 'files' && done === total),
        },
      )
      expect(codes(report)).toEqual(expected)
    }
  })
})

test('progress counts every leaf of each step, up to its total', async () => {
  const seen: string[] = []
  await audit(rich.files, { onProgress: ({ step, done, total }) => seen.push(`${step} ${done}/${total}`) })
  const expected = (step: string): string[] => rich.leaves.map((_, i) => `${step} ${i + 1}/${rich.size}`)
  expect(seen).toEqual([...expected('files'), ...expected('replay')])
})

test('a browser’s files (Blobs) are audited like bytes', async () => {
  const blobs = new Map([...rich.files].map(([path, bytes]) => [path, new Blob([new Uint8Array(bytes)])]))
  expect(await audit(blobs)).toMatchObject({ valid: true, complete: true })
})
