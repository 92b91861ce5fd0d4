/** The auditor of the page says what `auditTrail` says, from dropped files and over HTTP, and lists every record. */
import { openAsBlob } from 'node:fs'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import type { AuditReport } from '@cipherlog/audit'
import { besideByWebCrypto } from '@cipherlog/crypto/signature'
import { decode, toHex, utf8, utf8ToString } from '@cipherlog/core'
import { bundleIn, leafKinds, leafRecord, verdicts } from '@cipherlog/format'
import { inclusionProof } from '@cipherlog/merkle/tree'
import { bodyPath, tilePath } from '@cipherlog/merkle/verify'
import { encodeReceipt, encodeTrustPolicy, verifyReceipt } from '@cipherlog/registry'
import { readSlot } from '@cipherlog/storage'
import { Auditor } from '../../../packages/web/src/audit/auditor.ts'
import { conclude } from '../../../packages/web/src/audit/conclusion.ts'
import { reportPage, savedReport } from '../../../packages/web/src/audit/saved-report.ts'
import type { AuditEnd, AuditEvent } from '../../../packages/web/src/audit/thread-api.ts'
import { audit, copyOf, edited, named, rich, verifier, type Files } from '../../conformance/audit/edited-trail.ts'
import { forgeTrail } from '../../conformance/audit/rich-trail.ts'

const policy = encodeTrustPolicy(rich.trustPolicy)
const request = { policy, earlier: [], filesOnly: false }

function auditor(options: { emit?: (event: AuditEvent) => void; fetch?: typeof fetch } = {}): Auditor {
  let time = 0
  return new Auditor({
    emit: options.emit ?? (() => {}),
    verifier: () => Promise.resolve(verifier),
    signatures: () => besideByWebCrypto(crypto.subtle),
    fetch: options.fetch ?? (() => Promise.reject(new TypeError('no network'))),
    // Every leaf takes long enough for a pause.
    now: () => (time += 30),
    breathe: () => new Promise((resolve) => setImmediate(resolve)),
    wait: () => new Promise((resolve) => setImmediate(resolve)),
  })
}

async function drop(one: Auditor, files: ReadonlyMap<string, Uint8Array>, folder = 'copy/'): Promise<void> {
  one.forgetFiles()
  one.addFiles([...files].map(([path, bytes]) => [`${folder}${path}`, new Blob([bytes as Uint8Array<ArrayBuffer>])]))
  await one.look()
}

async function auditDropped(files: ReadonlyMap<string, Uint8Array>): Promise<AuditEnd> {
  const one = auditor()
  await drop(one, files)
  return one.audit(request)
}

/** A web server with these files, which knows ranges as a node does. */
const serve =
  (files: ReadonlyMap<string, Uint8Array>, asked: string[] = []): typeof fetch =>
  (input, init) => {
    const path = String(input as string).replace('https://node.test/trail/', '')
    asked.push(path)
    const bytes = files.get(path)
    if (bytes === undefined) return Promise.resolve(new Response(null, { status: 404 }))
    const range = new Headers(init?.headers).get('range')
    if (range === null) return Promise.resolve(new Response(bytes.slice()))
    const [, from, to] = /^bytes=(\d+)-(\d+)$/.exec(range)!
    if (Number(from) >= bytes.length) return Promise.resolve(new Response(null, { status: 416 }))
    const part = bytes.slice(Number(from), Number(to) + 1)
    const headers = { 'content-range': `bytes ${from}-${Number(from) + part.length - 1}/${bytes.length}` }
    return Promise.resolve(new Response(part, { status: 206, headers }))
  }

const flip = (path: string, at: number) => (files: Files) => void (files.get(named(path))![at]! ^= 1)

test('unreadable input is reported, and does not block the audit', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-unreadable-'))
  const path = join(folder, 'order.receipt')
  await writeFile(path, 'a receipt')
  const gone = await openAsBlob(path)
  await rm(folder, { recursive: true })
  const one = auditor()
  one.addFiles([
    ['order.receipt', gone],
    ['a folder', undefined],
    ['copy/tile/0/', undefined],
    ['copy/keys/secret.key', undefined],
    ['notes.txt', new Blob(['mine'])],
  ])
  const { unreadable, bundles } = await one.look()
  expect(unreadable.toSorted()).toEqual(['a folder', 'copy/tile/0/', 'order.receipt'])
  expect(bundles.map(({ name }) => name)).toEqual(['notes.txt'])
  one.forgetFiles()
  expect((await one.look()).unreadable).toEqual([])
})

describe('a trail is judged as on the command line', () => {
  test.each<[string, (files: Files) => unknown]>([
    ['untouched', () => {}],
    ['a flipped hash', flip('tile/0/000', 32 * 5)],
    ['a flipped record', flip('tile/entries/000', 900)],
    ['a flipped signed byte', flip('tile/bundle/000', 9_000)],
    ['a flipped body', flip('tile/body/000', 9_000)],
    ['a flipped signature', flip('checkpoint', 400)],
    ['a missing tile', (files) => files.delete('tile/0/000')],
    ['missing records', (files) => files.delete('tile/entries/000')],
    ['a missing pack', (files) => files.delete('tile/bundle/000')],
    ['no bodies', (files) => [0, 1].forEach((tile) => files.delete(`tile/body/00${tile}`))],
    ['no checkpoint', (files) => files.delete('checkpoint')],
    ['a file that does not belong there', (files) => files.set('notes.txt', utf8('mine'))],
  ])('%s', async (_, change) => {
    const files = edited(change)
    const [expected, { report, remarks }] = await Promise.all([audit(files), auditDropped(files)])
    expect(report).toEqual(expected)
    expect(remarks.filter(({ kind }) => kind === 'problem').map(({ code, where }) => [code, where])).toEqual(
      expected.problems.map(({ code, where }) => [code, where]),
    )
  })

  test('a fork signed with all keys is detected against the report of an earlier audit', async () => {
    const before = await auditDropped(copyOf())
    const context = { trail: 'copy', trustedBy: 'user', filesOnly: false, earlier: 0 } as const
    const saved = savedReport(before, conclude(before, context), { ...context, cluster: 'aa', now: 0 })
    const forged = await forgeTrail(
      rich,
      rich.leaves.toSpliced(60, 1, { ...rich.leaves[60]!, body: rich.leaves[61]!.body }),
    )
    for (const file of [JSON.stringify(saved), reportPage(saved, 'good')]) {
      const one = auditor()
      one.addFiles([['report', new Blob([file])]])
      const earlier = (await one.look()).reports.flatMap(({ seen }) => seen)
      expect(earlier).toEqual([{ origin: rich.origin, treeSize: rich.size, rootHash: rich.rootHash }])
      await drop(one, forged)
      const { report } = await one.audit({ ...request, earlier })
      expect(report!.problems).toEqual((await audit(forged, { earlier })).problems)
    }
  })
})

test('a checkpoint of a log that the audit does not reach is a problem, but no fork', async () => {
  const one = auditor()
  await drop(one, copyOf())
  const kept = { treeSize: 5, rootHash: new Uint8Array(32) }
  const ofGroup = rich.origin.replace(/[^/]+\/[^/]+$/, `${'7'.repeat(32)}/0`)
  const earlier = [ofGroup, 'another'].map((origin) => ({ origin, ...kept }))
  const end = await one.audit({ ...request, earlier })
  expect(end.report!.problems.map(({ code }) => code)).toEqual(['ERR_AUDIT_MISSING', 'ERR_AUDIT_MISSING'])
  const context = { trail: 'copy', trustedBy: 'user', filesOnly: false, earlier: earlier.length } as const
  expect(conclude(end, context).tone).toBe('bad')
})

test('a lost value passes only at the position that the user has typed', async () => {
  const index = rich.leaves.findIndex(({ signed, body }) => {
    const heads = body.length > 0 ? bundleIn(signed).heads : []
    return heads.length === 1 && heads[0]!.op === 'put'
  })
  const files = edited((all) => {
    const pack = all.get(bodyPath(index >> 8))!
    const { offset, length } = readSlot(pack, index % 256)
    pack.fill(0, offset, offset + length)
  })
  const context = { trail: 'copy', trustedBy: 'user', filesOnly: false, earlier: 0 } as const
  const headlines = []
  for (const position of [`${rich.origin}#${index}.1`, `${rich.origin}#${index}.0`]) {
    const one = auditor()
    await drop(one, files)
    headlines.push(conclude(await one.audit({ ...request, acceptedLosses: [position] }), context).headline)
  }
  expect(headlines).toEqual(['Do not trust this trail', 'This log is unchanged, apart from the accepted losses'])
})

describe('the files of a drop', () => {
  const exported = utf8('{"cipherlogExport":1}')
  const note = rich.files.get('checkpoint')!
  const trailIn = (folder: string) => Object.fromEntries([...rich.files].map(([path, bytes]) => [folder + path, bytes]))
  const look = (files: Record<string, Uint8Array>) => {
    const one = auditor()
    one.addFiles(Object.entries(files).map(([path, bytes]) => [path, new Blob([bytes.slice()])]))
    return one.look()
  }

  // The page trusts a policy without asking only if it is single.
  test.each([
    ['in the folder of a backup', 'backup/trust-policy.cbor', trailIn('backup/trail/')],
    ['alone in a folder', 'gift/deep/trust-policy.cbor', {}],
    ['among the loose files of a trail', 'trust-policy.cbor', trailIn('')],
    ['beside an export', 'a.cbor', { exported }],
    ['beside an unknown file', 'a.cbor', { notes: utf8('mine') }],
  ])('a policy %s is found, and is not single', async (_, name, others) => {
    expect(await look({ [name]: policy, ...others })).toMatchObject({ policies: [{ name }], isSingle: false })
  })

  test('a trail brings neither an earlier checkpoint nor an export', async () => {
    const disguised = { 'a/trust-policy.cbor': note, 'a/acme.jsonl': exported }
    expect(await look({ ...trailIn('a/trail/'), ...disguised })).toMatchObject({ reports: [], exports: [] })
    expect((await look({ ...trailIn(''), kept: note })).reports).toHaveLength(1)
  })

  test('a single file that is named checkpoint is an earlier checkpoint, also beside a trail', async () => {
    expect(await look({ checkpoint: note })).toMatchObject({ trail: undefined, reports: [{}], isSingle: true })
    expect(await look({ checkpoint: note, ...trailIn('copy/') })).toMatchObject({ trail: 'copy', reports: [{}] })
  })

  test('an encrypted backup is named with its remedy, and is not audited', async () => {
    const found = await look({ ...trailIn('b/trail/'), 'b/backup.json': utf8('{"encryptedTo":["x"]}') })
    expect(found).toMatchObject({ trail: undefined, obstacles: [expect.stringContaining('backup open')] })
  })
})

describe('a trail on a web server', () => {
  const comparable = ({ problems, valid, complete, rootHash, verdicts, leavesReplayed }: AuditReport) => {
    return { problems, valid, complete, rootHash, verdicts, leavesReplayed }
  }

  test.each<[string, (files: Files) => unknown]>([
    ['untouched', () => {}],
    ['a flipped record', flip('tile/entries/000', 900)],
    ['a flipped hash in the last tile', flip('tile/0/001.p/N', 40)],
    ['a missing pack', (files) => files.delete('tile/bundle/000')],
    ['missing records and hashes', (files) => ['entries', '0'].forEach((row) => files.delete(`tile/${row}/000`))],
  ])('%s: the same result as from a copy', async (_, change) => {
    const files = edited(change)
    const plain = await auditor({ fetch: serve(files) }).audit({ ...request, url: 'https://node.test/trail' })
    const { report } = await auditor({ fetch: serve(files) }).audit({
      ...request,
      acceptedGaps: ['stale'],
      url: 'https://node.test/trail',
    })
    // A web server lists no files, so an audit sees none that it does not need.
    expect(comparable(report!)).toEqual(comparable(await audit(files)))
    expect(plain.report!.problems).toMatchObject([...report!.problems, { code: 'ERR_AUDIT_STALE' }])
  })

  test('a static host that answers every request with a page can still be audited', async () => {
    const files = serve(copyOf())
    const fetch: typeof globalThis.fetch = (input, init) =>
      init?.method === 'POST' ? Promise.resolve(new Response('<!doctype html>')) : files(input, init)
    const { report } = await auditor({ fetch }).audit({
      ...request,
      acceptedGaps: ['stale'],
      url: 'https://node.test/trail/',
    })
    expect(report?.valid).toBe(true)
  })

  test('a sign-in page is named as the cause, and the log is not blamed', async () => {
    const fetch = () => Promise.resolve(new Response('<!doctype html><title>Sign in</title>'))
    const { failure, remarks } = await auditor({ fetch }).audit({ ...request, url: 'https://node.test/' })
    expect([failure?.message, remarks]).toEqual([expect.stringContaining('sign-in page'), []])
  })

  test('each file is fetched once', async () => {
    const asked: string[] = []
    await auditor({ fetch: serve(copyOf(), asked) }).audit({
      ...request,
      acceptedGaps: ['stale'],
      url: 'https://node.test/trail/',
    })
    const tiles = asked.filter((path) => path.startsWith('tile/')).toSorted()
    expect(tiles).toEqual([...new Set(tiles)])
    expect(tiles.length).toBeGreaterThan(9)
  })

  test('a server that stops answering is waited for, and the user is told', async () => {
    const silences: (string | undefined)[] = []
    const emit = (event: AuditEvent) => void (event.type === 'silence' && silences.push(event.why))
    let calls = 0
    const working = serve(copyOf())
    const fetch: typeof globalThis.fetch = (...args) => {
      if (!(args[0] as string).includes('/tile/')) return working(...args)
      calls++
      if (calls === 5) return Promise.reject(new TypeError('Failed to fetch'))
      if (calls === 6) return Promise.resolve(new Response(null, { status: 503 }))
      return working(...args)
    }
    const { report } = await auditor({ emit, fetch }).audit({
      ...request,
      acceptedGaps: ['stale'],
      url: 'https://node.test/trail/',
    })
    expect(report!.valid).toBe(true)
    expect(silences).toContain('no answer')
    expect(silences).toContain('status 503')
    expect(silences.at(-1)).toBeUndefined()
  })
})

test('an audit can pause, answer queries while paused, resume and stop', async () => {
  let replayed = 0
  let isPaused = false
  const one = auditor({
    emit(event) {
      if (event.type !== 'progress' || event.step !== 'replay') return
      replayed = event.done
      if (isPaused || replayed < 100) return
      isPaused = true
      one.pause()
    },
  })
  await drop(one, copyOf())
  const end = one.audit(request)
  await expect.poll(() => isPaused).toBe(true)
  const pausedAt = replayed
  for (let i = 0; i < 50; i++) await new Promise((resolve) => setImmediate(resolve))
  expect(replayed).toBe(pausedAt)
  expect(one.select('', { show: 'all' }).count).toBeGreaterThan(rich.size)
  expect(await one.rows(0, 1)).toHaveLength(1)
  one.resume()
  await expect.poll(() => replayed, { interval: 1 }).toBeGreaterThan(pausedAt)
  one.stop()
  const { report, stoppedAt } = await end
  expect(report).toBeUndefined()
  expect(stoppedAt).toMatchObject({ step: 'replay', total: rich.size })
  expect(stoppedAt!.done).toBeLessThan(rich.size)
})

test('every command can be found, with its verdict', async () => {
  const one = auditor()
  await drop(one, copyOf())
  await one.audit(request)
  const commands = rich.leaves.flatMap(({ record }, leaf) =>
    record[2] === leafKinds.commandBundle
      ? decode(leafRecord, record).verdicts!.map((verdict, command) => ({ position: `${leaf}.${command}`, verdict }))
      : [],
  )
  const { count } = one.select('', { show: 'records' })
  expect(count).toBe(commands.length)
  const rows = await one.rows(0, count)
  expect(rows.map(({ position, applied }) => [position, applied])).toEqual(
    commands.map(({ position, verdict }) => [position, verdict === verdicts.applied]),
  )
  const rejected = one.select('', { show: 'rejected', namespace: 'orders' })
  expect(rejected.count).toBeGreaterThan(3)
  for (const row of await one.rows(0, rejected.count)) {
    expect(row).toMatchObject({ applied: false, reason: expect.stringMatching(/^\S+/) })
    expect(row.what).toMatch(/ in orders$/)
  }
})

describe('a receipt', async () => {
  const leaf = rich.leaves.findIndex(({ record }) => record[2] === leafKinds.commandBundle)
  const receipt = encodeReceipt({
    leafRecord: rich.leaves[leaf]!.record,
    leafIndex: leaf,
    inclusionProof: await inclusionProof(leaf, rich.size, (level, index, width) => {
      return rich.files.get(tilePath(level, index, width)) ?? rich.files.get(tilePath(level, index))!
    }),
    checkpoint: utf8ToString(rich.files.get('checkpoint')!),
    policyChain: rich.policyChain,
  })

  test('proves each step, and its hashes lead to the signed root', () => {
    const found = auditor().receipt(receipt, policy, rich.leaves[leaf]!.signed)
    expect(found).toMatchObject({ valid: true, position: `${rich.origin}#${leaf}`, signedRoot: toHex(rich.rootHash) })
    expect(found.steps.map(({ outcome }) => outcome)).toEqual(found.steps.map(() => 'holds'))
    expect(found.path.at(-1)!.hash).toBe(found.signedRoot)
  })

  test('that was changed is valid exactly if a verifier accepts it, and otherwise fails at one step', () => {
    const isValid = (bytes: Uint8Array): boolean => {
      try {
        return verifyReceipt({ receipt: bytes, trustPolicy: rich.trustPolicy }).leafIndex === leaf
      } catch {
        return false
      }
    }
    const found = { valid: 0, invalid: 0 }
    for (let at = 0; at < receipt.length; at += 97) {
      const changed = receipt.slice()
      changed[at]! ^= 1
      const { valid, steps } = auditor().receipt(changed, policy)
      // Verifiers ignore lines by keys that they do not know.
      expect(valid, `byte ${at}`).toBe(isValid(changed))
      expect(
        steps.filter(({ outcome }) => outcome === 'fails'),
        `byte ${at}`,
      ).toHaveLength(valid ? 0 : 1)
      found[valid ? 'valid' : 'invalid']++
    }
    expect(found.invalid).toBeGreaterThan(5 * found.valid)
  })

  test('reports a bundle that it does not cover', () => {
    const { steps } = auditor().receipt(receipt, policy, rich.leaves[leaf + 1]!.signed)
    expect(steps.find(({ outcome }) => outcome === 'fails')!.title).toBe('It matches your bundle')
  })
})
