/** An audit of a node that zeroes bodies after the audit has fixed its checkpoint. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { auditTrail, trailFiles, type AuditReport, type TrailSource } from '@cipherlog/audit'
import { httpTrail } from '@cipherlog/audit/http-trail'
import { trailDirectory } from '@cipherlog/audit/node'
import { utf8 } from '@cipherlog/core'
import { suites, verifyLeaf } from '@cipherlog/format'
import { withoutBodies } from '@cipherlog/storage'
import { FixtureCluster, keyEvent, Writer } from '@cipherlog/testkit/paper-cluster'
import { idOf } from '@cipherlog/testkit/paper-keys'
import { describe, expect, onTestFinished, test } from 'vitest'
import { LedgerDriver } from '../../../packages/machine/src/fixtures/ledger-driver.fixture.ts'
import { operations, storedKeyOf, transacting } from '../../../packages/machine/src/fixtures/transactions.fixture.ts'
import { policyOf } from './rescued-logs.ts'
import { noteOf, published, witnessName, witnessVkey } from './rich-trail.ts'

type Files = Map<string, Uint8Array>

function zero({ leaves }: LedgerDriver, leaf: number, command = 0): void {
  const { record: entry, signed, trailBody } = leaves[leaf]!
  const { bundle, decided } = verifyLeaf({ entry, signed }, 'proven')
  leaves[leaf] = { ...leaves[leaf]!, trailBody: withoutBodies({ bundle: bundle!, decided }, trailBody, [command]) }
}

/** A log with the values `a` and `b` in one leaf, under a checkpoint. */
async function written(hasGroups: boolean) {
  const { cluster, root, log, writer, envelope } = await (hasGroups ? withGroup() : withOneLog())
  const put = (name: string) => writer.put(name, envelope)
  const head = { namespace: 'orders', op: 'erase', keyset: idOf('records'), suite: suites.hpkeXwing }
  const erase = (name: string) => writer.command({ ...head, key: storedKeyOf(name) }, {})
  async function write(...commands: ReturnType<typeof put>[]): Promise<void> {
    await log.apply(writer.bundle(commands))
    await log.mark()
  }
  await write(put('a'), put('b'))
  const leaf = log.ledger.treeSize - 2
  async function audit(source: TrailSource): Promise<AuditReport> {
    const trustPolicy = policyOf(cluster)
    if (!hasGroups) return auditTrail(source, { trustPolicy })
    return auditTrail(trailFiles(await published(root)), { trustPolicy, groups: [source] })
  }
  return { cluster, root, log, leaf, put, erase, write, audit }
}

async function withGroup() {
  const { cluster, root, group, alice } = await transacting({ rulesVersion: 8 })
  return { cluster, root, log: group, writer: alice.writer, envelope: alice.envelope }
}

async function withOneLog() {
  const cluster = await FixtureCluster.build({ rulesVersion: 8, operations })
  const [root, writer] = [await LedgerDriver.start(cluster), new Writer(cluster)]
  const envelope = writer.envelope()
  await root.apply(writer.open())
  await root.apply(writer.bundle([envelope]))
  return { cluster, root, log: root, writer, envelope: envelope.id }
}

/** The checkpoint before the last with the present bodies, as an audit reads them, and then each of the `later` trails. */
async function moving(log: LedgerDriver, ...later: Files[]): Promise<TrailSource> {
  const trails = later.length > 0 ? later : [await published(log)]
  return {
    ...trailFiles(await published(log, undefined, -2)),
    reopen: () => Promise.resolve(trailFiles(trails.length > 1 ? trails.shift()! : trails[0]!)),
  }
}

const codesOf = ({ problems }: AuditReport): string[] => problems.map(({ code }) => code)

describe.for([false, true])('an audit of a moving trail (groups: %s)', (hasGroups) => {
  async function erased() {
    const logs = await written(hasGroups)
    const before = await published(logs.log)
    await logs.write(logs.erase('a'))
    zero(logs.log, logs.leaf)
    return { ...logs, before, after: await published(logs.log) }
  }

  test('accepts an erasure between the listing of a folder and the reading of its bodies', async () => {
    const { before, after, audit } = await erased()
    const folder = mkdtempSync(join(tmpdir(), 'cipherlog-moving-'))
    onTestFinished(() => rmSync(folder, { recursive: true }))
    function store(files: Files): void {
      for (const [path, bytes] of files) {
        mkdirSync(dirname(join(folder, path)), { recursive: true })
        writeFileSync(join(folder, path), bytes)
      }
    }
    store(before)
    const source = trailDirectory(folder)
    const report = await audit({ ...source, list: (options) => source.list(options).finally(() => store(after)) })
    expect(report).toMatchObject({ problems: [], valid: true, complete: true, erased: 1 })
  })

  test('accepts an erasure between the requests for the checkpoint and for the bodies', async ({ signal }) => {
    const { before, after, audit } = await erased()
    let files = before
    const fetch = (url: unknown): Promise<Response> => {
      const path = new URL(url as string).pathname.slice(1)
      if (path.startsWith('tile/')) files = new Map([...before, ...after])
      const bytes = files.get(path)
      return Promise.resolve(new Response(bytes?.slice(), { status: bytes === undefined ? 404 : 200 }))
    }
    const report = await audit(
      httpTrail('https://node.invalid/', {
        fetch,
        signal,
        onSilence() {},
        wait: () => Promise.reject(new Error('no answer')),
      }),
    )
    expect(report).toMatchObject({ problems: [], valid: true, complete: true, erased: 1 })
  })

  test('finds a loss beside a value that a later leaf erases', async () => {
    const { log, leaf, audit } = await erased()
    zero(log, leaf, 1)
    const report = await audit(await moving(log))
    expect(codesOf(report)).toEqual(['ERR_AUDIT_BODY'])
    expect(report).toMatchObject({ erased: 1, lostValues: [`${log.ledger.origin}#${leaf}.1`] })
  })

  test('finds a loss if the trail has not moved', async () => {
    const { log, audit } = await erased()
    expect(codesOf(await audit(await moving(log, await published(log, undefined, -2))))).toEqual(['ERR_AUDIT_BODY'])
  })

  test('rejects a later erasure that no quorum has signed', async () => {
    const { log, audit } = await erased()
    expect(codesOf(await audit(await moving(log, await published(log, ['r1']))))).toContain('ERR_AUDIT_BODY')
  })

  test('rejects a later erasure in another history', async () => {
    const [{ log, put, write, audit }, other] = [await erased(), await written(hasGroups)]
    await write(put('f'))
    for (const name of ['c', 'd', 'e']) await other.write(other.put(name))
    await other.write(other.erase('b'))
    zero(log, other.leaf, 1)
    const report = await audit(await moving(log, await published(other.log)))
    expect(codesOf(report)).toEqual(['ERR_AUDIT_FORK', 'ERR_AUDIT_BODY'])
  })

  test('lists an incomplete newer trail again, and ends without a verdict if it stays incomplete', async () => {
    const { log, after, audit } = await erased()
    const torn = new Map([...after].filter(([path]) => !path.startsWith('tile/bundle/')))
    expect((await audit(await moving(log, torn, after))).valid).toBe(true)
    await expect(audit(await moving(log, torn))).rejects.toMatchObject({ code: 'ERR_NOT_PUBLISHED' })
  })
})

test('an audit has no verdict before outside witnesses sign a later erasure, but still finds a loss', async () => {
  const { cluster, log, leaf, erase, write } = await written(false)
  await write(erase('a'))
  const trustPolicy = { ...policyOf(cluster), witnesses: [witnessVkey(witnessName)], witnessesRequired: 1 }
  async function witnessed(batch: number, signedBatch: number): Promise<TrailSource> {
    const { size: treeSize, rootHash } = log.closed.at(signedBatch)!
    const note = noteOf(
      log.ledger.origin,
      { treeSize, rootHash },
      { cosigners: ['r1', 'r2'], witnesses: [witnessName] },
    )
    return trailFiles((await published(log, undefined, batch)).set('checkpoint.witnessed', utf8(note)))
  }
  const audit = async (signedBatch: number) =>
    auditTrail({ ...(await witnessed(-2, -2)), reopen: () => witnessed(-1, signedBatch) }, { trustPolicy })
  zero(log, leaf)
  expect(codesOf(await audit(-1))).toEqual([])
  await expect(audit(-2)).rejects.toMatchObject({ code: 'ERR_NOT_PUBLISHED' })
  zero(log, leaf, 1)
  expect((await audit(-2)).lostValues).toContain(`${log.ledger.origin}#${leaf}.1`)
})

test('an audit accepts a value that retention drops after a later leaf has replaced it', async () => {
  const { cluster, log, leaf, put, write, audit } = await written(false)
  await log.apply(keyEvent(cluster.event({ type: 'setRetention', namespace: 'orders', retention: { keepMs: 0 } })))
  await log.mark()
  await write(put('a'))
  zero(log, leaf)
  expect(await audit(await moving(log))).toMatchObject({ problems: [], erased: 0 })
})

test.for([
  ['accepts the zeros of a prepare that a later leaf aborts', false, []],
  ['rejects the zeros of a prepare whose transaction commits later', true, ['ERR_AUDIT_BODY']],
] as const)('an audit %s', async ([, commit, codes]) => {
  const { cluster, root, group, alice, begin, decide, learn } = await transacting({ rulesVersion: 8 })
  const descriptor = begin()
  await alice.prepare([alice.put('a')], descriptor)
  await group.mark()
  zero(group, group.ledger.treeSize - 2)
  await decide(descriptor, commit)
  await learn()
  await group.mark()
  const report = await auditTrail(await moving(root), { trustPolicy: policyOf(cluster), groups: [await moving(group)] })
  expect(codesOf(report)).toEqual(codes)
})
