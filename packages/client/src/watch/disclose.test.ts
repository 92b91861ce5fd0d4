import assert from 'node:assert/strict'
import { createCipheriv, createDecipheriv } from 'node:crypto'
import { concatBytes, decode, encode, errorCode, systemRandom, toHex } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { messageKeyOf, padme } from '@cipherlog/crypto/seal'
import {
  leafRecord as leafCodec,
  receipt as receiptCodec,
  signedCommandBundle,
  type LeafRecord,
} from '@cipherlog/format'
import { disclosure as codec, disclosureBytesMax, disclosureV1 } from '@cipherlog/format/disclosure'
import { leafHash } from '@cipherlog/merkle/verify'
import { decodeTrustPolicy, encodeReceipt } from '@cipherlog/registry'
import { byForm } from '@cipherlog/testkit/long-form'
import { encodeContent } from '@cipherlog/value/content'
import { disclosureText } from '@cipherlog/verify/disclosure/disclosure-text'
import { verifyDisclosure } from '@cipherlog/verify/disclosure/verify-disclosure'
import { beforeAll, describe, expect, test } from 'vitest'
import type { Cipherlog } from '../cipherlog.ts'
import { storedDisclosure } from '../fixtures/older-files.fixture.ts'
import { bankWorld, endLocksBeforeReads, partAccounts } from '../fixtures/test-bank.fixture.ts'
import { testGenesis } from '../fixtures/test-log.fixture.ts'
import { everything, testWorld, type TestWorld } from '../fixtures/test-world.fixture.ts'
import { Envelopes } from '../keys/envelopes.ts'
import { Keyring } from '../keys/keyring.ts'
import { contextOf, withBodies } from '../keys/seal-command.ts'
import type { RejectedError } from '../model/errors.ts'
import type { ProvenPut } from '../read/proven-put.ts'
import { Reader } from '../read/reader.ts'
import { EarlyReads } from '../trust/early/early-reads.ts'
import { commandAt } from '../trust/receipt.ts'

let world: TestWorld
let log: Cipherlog
beforeAll(async () => {
  world = await testWorld()
  log = await world.connect()
})

const verify = (disclosure: Uint8Array, { trustPolicy } = log, trustWriter?: boolean) =>
  verifyDisclosure({ disclosure, trustPolicy, trustWriter })
const withCode = (code: string, words = '') =>
  expect.objectContaining({ code, message: expect.stringContaining(words) as string }) as Error
const changed = (file: Uint8Array, fields: Partial<ReturnType<typeof codec.read>>) =>
  encode(codec, { ...decode(codec, file), ...fields })

/** What a dishonest reader could make of a command that `disclose` refuses. */
async function forced(of: Cipherlog, position: string, valid: Uint8Array): Promise<Uint8Array> {
  const { receipt, command } = await commandAt(of, position)
  return changed(valid, { receipt: receipt.bytes, bundle: receipt.bundle, command })
}

/** The file with another bundle or leaf, in a tree of one leaf that the replicas have signed. */
function forgedByHosts(file: Uint8Array, bundle: Uint8Array, changes: Partial<LeafRecord> = {}) {
  const fields = decode(codec, file)
  const { leafRecord: honest, policyChain } = decode(receiptCodec, fields.receipt)
  const leafRecord = encode(leafCodec, { ...decode(leafCodec, honest), digest: sha256(bundle), ...changes })
  const tree = { size: 1, rootHash: leafHash(leafRecord) } as Parameters<TestWorld['testLog']['note']>[0]
  const checkpoint = world.testLog.note(tree)
  const receipt = encodeReceipt({ leafRecord, leafIndex: 0, inclusionProof: [], checkpoint, policyChain })
  return { ...fields, bundle, receipt, receiptSha256: sha256(receipt) }
}

/** Flips one bit of each byte in turn, or of every seventh in the short form. @returns the codes of the failures, and `same` if a changed file had the same result. */
function outcomesOfChanges(file: Uint8Array, of: Cipherlog): Map<string, number[]> {
  const expected = verify(file, of, true)
  const outcomes = new Map<string, number[]>()
  for (const [at, byte] of file.entries()) {
    if (at % byForm(7, 1) !== 0) continue
    let outcome = 'same'
    try {
      assert.deepEqual(verify(file.with(at, byte ^ (1 << (at % 8))), of, true), expected, `byte ${at}`)
    } catch (error) {
      if (error instanceof assert.AssertionError || errorCode(error) === undefined) throw error
      outcome = errorCode(error)!
    }
    outcomes.set(outcome, [...(outcomes.get(outcome) ?? []), at])
  }
  return outcomes
}

describe('a disclosure', () => {
  test('shows a replaced put, a deletion and an append, with writer, time and expiry', async () => {
    const kv = log.kv('orders', { partition: 'acme' })
    const value = { total: 5n, at: new Date(7), scan: new Uint8Array([1]) }
    const put = await kv.put('a', value, { expiresIn: '1h' })
    const deletion = await kv.delete('a')
    const append = await log.log('audit').append('signed in')
    const other = await world.connect()
    const shown = async ({ position }: { position: string }) => verify(await other.disclose(position))
    const { leafRecord, checkpoint } = await put.receipt()
    expect(await shown(put)).toEqual({
      writer: {},
      position: put.position,
      namespace: 'orders',
      op: 'put',
      name: 'a',
      partition: 'acme',
      value,
      client: world.identity.client,
      logTime: leafRecord.logTime,
      expiresAt: leafRecord.logTime + 3_600_000,
      binding: 'committed',
      restsOn: 'signature',
      writerKey: log.view.current.registry.client(world.identity.client)!.publicKey,
      restores: [],
      operatorChanges: [],
      checkpoint: { origin: log.origin, size: checkpoint.size, rootHash: checkpoint.rootHash },
    })
    expect(await shown(deletion)).toMatchObject({ op: 'delete', name: 'a', partition: 'acme', value: undefined })
    expect(await shown(append)).toMatchObject({ op: 'append', namespace: 'audit', name: '', value: 'signed in' })
  })

  test('that replicas have forged fails, and passes as version 1 only if the verifier does not require the signature', async () => {
    const file = await log.disclose((await log.log('audit').append('paid')).position)
    const [bytes] = decode(signedCommandBundle, decode(codec, file).bundle)
    const forged = forgedByHosts(file, encode(signedCommandBundle, [bytes, systemRandom.bytes(64)]))
    expect(() => verify(encode(codec, forged))).toThrow(withCode('ERR_VERIFY_WRITER', 'has not signed'))

    const disclosure = encode(disclosureV1, { ...forged, version: 1 })
    const trusted = verifyDisclosure({ disclosure, trustPolicy: log.trustPolicy, requireSignature: false })
    expect(trusted).toMatchObject({ value: 'paid', restsOn: 'quorum' })
    expect(disclosureText(trusted).notProven.join()).toContain('former replicas could have forged')
    const demands = { trustPolicy: log.trustPolicy }
    expect(() => verifyDisclosure({ disclosure, ...demands })).toThrow(withCode('ERR_POLICY_SIGNATURE'))
    expect(verifyDisclosure({ disclosure: file, ...demands }).value).toBe('paid')
  })

  test('fails if replicas name another writer, although they can name another time', async () => {
    const file = await log.disclose((await log.kv('orders').put('signed', 1)).position)
    const { bundle } = decode(codec, file)
    const { client } = await world.operator.addClient({ grants: [everything] })
    expect(() => verify(encode(codec, forgedByHosts(file, bundle, { client })))).toThrow(withCode('ERR_VERIFY_WRITER'))
    expect(verify(encode(codec, forgedByHosts(file, bundle, { logTime: 5 }))).logTime).toBe(5)
  })

  test('proves the key that a writer had at the time, also after its revocation', async () => {
    const own = await testWorld()
    const writer = await own.connect()
    const before = await writer.kv('orders').put('before', 1)
    await writer.changeKey()
    const after = await writer.kv('orders').put('after', 2)
    await own.operator.submit({ type: 'revokeClient', client: own.identity.client, reason: 'left' })
    const files = await Promise.all([before, after].map(({ position }) => writer.disclose(position)))
    expect(files.map((file) => decode(codec, file).writerKey.keyChanges.length)).toEqual([0, 1])
    expect(files.map((file) => verify(file, writer).value)).toEqual([1, 2])
  })

  test('of version 1 stays valid, and one of an unknown version is refused', () => {
    const { version1, version2 } = storedDisclosure
    const trustPolicy = decodeTrustPolicy(storedDisclosure.trustPolicy)
    const shown = (disclosure: Uint8Array) => verifyDisclosure({ disclosure, trustPolicy, requireSignature: false })
    expect(shown(version1)).toEqual({ ...shown(version2), value: 'Bob', restsOn: 'quorum', writerKey: undefined })
    expect(() => shown(version1.with(2, 3))).toThrow(withCode('ERR_DECODE_VERSION'))
  })

  test('opens no other value of the same envelope and bundle', async () => {
    const writes = await log.atomic(['b', 'c'].map((name) => log.kv('orders', { partition: 'p' }).toPut(name, 1)))
    const [first, second] = await Promise.all(writes.map(({ position }) => log.disclose(position)))
    const { messageKey, ciphertext } = decode(codec, first!)
    expect(() => verify(changed(second!, { messageKey }))).toThrow(withCode('ERR_VERIFY_MESSAGE_KEY'))
    expect(() => verify(changed(second!, { messageKey, ciphertext }))).toThrow(withCode('ERR_VERIFY_BODY'))
  })

  test('fails with a code if any byte is changed', async () => {
    const file = await log.disclose((await log.kv('orders').put('d', 'text')).position)
    const outcomes = outcomesOfChanges(file, log)
    expect(outcomes.get('same')).toBeUndefined()
    const causes = ['BODY', 'BUNDLE', 'INCLUSION', 'MESSAGE_KEY', 'WRITER'].map((cause) => `ERR_VERIFY_${cause}`)
    expect([...outcomes.keys()]).toEqual(expect.arrayContaining([...causes, 'ERR_DECODE_CHECKSUM']))
    expect(() => verify(concatBytes(file, new Uint8Array(1)))).toThrow(withCode('ERR_DECODE_TRAILING'))
    expect(() => verify(file.subarray(0, -1))).toThrow(withCode('ERR_DECODE_TRUNCATED'))
    expect(() => verify(new Uint8Array(disclosureBytesMax + 1))).toThrow(withCode('ERR_DECODE_LIMIT'))
  })

  test('is not made of a rejected write or an envelope, and fails if one is offered', async () => {
    const valid = await log.disclose((await log.kv('orders').put('e', 1)).position)
    const put = log.kv('orders').put('e', 2, { ifAbsent: true })
    const { position } = (await put.catch((error: unknown) => error)) as RejectedError
    await expect(log.disclose(position)).rejects.toThrow(withCode('ERR_NOT_DISCLOSABLE', 'rejected (changed)'))
    const rejected = await forced(log, position, valid)
    expect(() => verify(rejected)).toThrow(withCode('ERR_VERIFY_NOT_APPLIED', 'rejected (changed)'))

    const first = await log.kv('orders').put('f', 1, { subject: 'new' })
    const envelope = first.position.replace(/\.1$/, '.0')
    await expect(log.disclose(envelope)).rejects.toThrow(withCode('ERR_NOT_DISCLOSABLE', 'key envelope'))
    const offered = await forced(log, envelope, valid)
    expect(() => verify(offered)).toThrow(withCode('ERR_NOT_DISCLOSABLE', 'key envelope'))
  })

  test('needs the position of a command, and the keys of a reader', async () => {
    const { position } = await log.kv('orders').put('g', 1)
    await expect(log.disclose(position.replace(/\.\d+$/, ''))).rejects.toThrow('names a whole leaf')
    for (const wrong of [position.replace(/\d+$/, '99'), `${log.origin}#0.0`, `${log.origin}#1.0`]) {
      await expect(log.disclose(wrong)).rejects.toThrow(withCode('ERR_NOT_FOUND'))
    }
    const stranger = await world.connect({ keyring: new Keyring() })
    await expect(stranger.disclose(position)).rejects.toThrow(withCode('ERR_KEY_MISSING'))
  })

  test('of a first-format value, whose writer has prepared it for two keys, needs trust in that writer', async () => {
    await log.kv('orders').put('h', 0)
    const { ciphertext: _, ...start } = (await log.lowLevel.sealPut('orders', 'h', 0)).at(-1)!.head
    const head = { ...start, valueFormat: undefined }
    const { cluster, keyring, replicas, view, random } = log
    const contentKey = await new Envelopes({ cluster, keyring, replicas, view, random }).open(head.envelope!)
    const context = contextOf(cluster, world.identity.client, head)
    const salt = systemRandom.bytes(32)
    const first = messageKeyOf({ contentKey, context, sealed: concatBytes(salt, new Uint8Array(32)) })
    const second = systemRandom.bytes(32)
    const sealed = sealedForBoth(first, second, context, encodeContent('h', new Uint8Array(64)))
    const decipher = createDecipheriv('aes-256-gcm', second, new Uint8Array(12)).setAAD(context)
    decipher.setAuthTag(sealed.subarray(-16)).update(sealed.subarray(0, -16))
    expect(() => decipher.final()).not.toThrow()

    const command = withBodies(head, { ciphertext: concatBytes(salt, sealed) })
    const { leaf } = await log.lowLevel.proposeBundle(await log.lowLevel.sealBundle([command]))
    const file = await log.disclose(`${log.origin}#${leaf}.0`)
    expect(() => verify(file)).toThrow(withCode('ERR_POLICY_BINDING'))
    expect(() => verify(changed(file, { messageKey: second }))).toThrow(withCode('ERR_VERIFY_MESSAGE_KEY'))
    const { value } = (await log.kv('orders').get('h'))!
    expect(verify(file, log, true)).toMatchObject({ binding: 'writer', value })
    expect(() => verify(file, log, 'false' as unknown as boolean)).toThrow(TypeError)
  })

  test('is made of what a restore has kept, and fails if its policy chain shows that the restore lost it', async () => {
    const own = await testWorld(await testGenesis())
    const before = await own.connect()
    const kept = await before.kv('orders').put('kept', 1)
    await kept.receipt()
    const restored = await own.testLog.restored()
    const lost = await before.kv('orders').put('lost', 2)
    const file = await before.disclose(lost.position)
    const after = await restored.connect({ keyring: own.keyring })
    const ofKept = await after.disclose(kept.position)
    expect(verify(ofKept, after)).toMatchObject({ position: kept.position, value: 1 })
    await expect(after.disclose(lost.position)).rejects.toThrow(withCode('ERR_POLICY_RESTORED'))

    const receiptIn = (each: Uint8Array) => decode(receiptCodec, decode(codec, each).receipt)
    const receipt = encode(receiptCodec, { ...receiptIn(file), policyChain: receiptIn(ofKept).policyChain })
    expect(() => verify(changed(file, { receipt }), after)).toThrow(withCode('ERR_POLICY_RESTORED', 'has removed'))
  })

  test('shows the writes of a transaction across groups, withstands changed bytes there too, and never shows a prepared leaf', async () => {
    const bank = await bankWorld()
    await bank.operator.enableGroups()
    await partAccounts(bank.testLog.groups[0]!)
    endLocksBeforeReads(bank.testLog)
    const done = await bank.log.transaction((tx) => [bank.ada, bank.bob].forEach((kv, i) => tx.put(kv, 'eur', i)))
    await bank.balances()
    const writes = await done.writes()
    const files = await Promise.all(writes.map(({ position }) => bank.other.log.disclose(position)))
    expect(files.map((file) => verify(file, bank.log, true).value)).toEqual([0, 1])
    expect(outcomesOfChanges(files[1]!, bank.log).get('same')).toBeUndefined()

    const { position, leaf, command } = writes[1]!
    const group = bank.testLog.groups.find(({ ledger }) => position.startsWith(ledger.origin))!
    const connection = group.dial(group.endpoints[0]!, () => undefined)
    const signedAt = async (at: number) => toHex((await connection.leaf(at)).signed)
    let first = 0
    while ((await signedAt(first)) !== (await signedAt(leaf))) first++
    const prepared = `${group.ledger.origin}#${first}.${command}`
    await expect(bank.log.disclose(prepared)).rejects.toThrow(withCode('ERR_NOT_DISCLOSABLE', 'only prepares'))
    const offered = await forced(bank.log, prepared, files[1]!)
    expect(() => verify(offered, bank.log, true)).toThrow(withCode('ERR_VERIFY_NOT_APPLIED', 'only prepares'))
  })

  test.each([
    ['a long text', 'a'.repeat(9000), /^begins with "a{1999}…$/, 'a'.repeat(9000)],
    [
      'bytes in a record',
      { pdf: [new Uint8Array(65)] },
      /^{"pdf": \[<65 bytes, SHA-256 \w{64}>]}$/,
      `{"pdf":["${'00'.repeat(65)}"]}\n`,
    ],
  ])('shortens %s, and has the whole value as a file', async (_, value, shown, saved) => {
    const { position } = await log.kv('orders').put('long', value)
    const { facts, file } = disclosureText(verify(await log.disclose(position)))
    expect(Object.fromEntries(facts)['value']).toMatch(shown)
    expect(new TextDecoder().decode(file!.bytes)).toBe(saved)
  })

  test('is put into words in which each name and value is one visible line', async () => {
    const value = { 'k\u202e': ['a\nvalid\u001b[2J\u009b\u2066\u3164', new Uint8Array([255]), "h'ff'", 5n, null] }
    const { position } = await log.kv('orders').put('x\ry\u2028', value)
    expect(Object.fromEntries(disclosureText(verify(await log.disclose(position))).facts)).toMatchObject({
      name: String.raw`"x\ry\u{2028}"`,
      value: String.raw`{"k\u{202e}": ["a\nvalid\u001b[2J\u{9b}\u{2066}\u{3164}", h'ff', "h'ff'", 5, null]}`,
    })
  })
})

test('a read has a receipt, also after its handle is closed, and stays a plain object', async () => {
  const own = await world.connect()
  const { position } = await own.kv('orders').put('plain', { n: 1 })
  const read = (await own.kv('orders').get('plain'))!
  for (const copy of [structuredClone(read), { ...read }]) assert.deepStrictEqual(copy, read)
  expect(JSON.stringify(read)).not.toContain('receipt')
  await own.close()
  expect(await read.receipt()).toMatchObject({ position, verdict: 0, head: { op: 'put' } })
})

test('the receipt of an early read fails if the log has another value at its position', async () => {
  const [one, two] = [await log.kv('orders').put('i', 1), await log.kv('orders').put('i', 2)]
  const receipts = await Promise.all([one.receipt(), two.receipt()])
  const { cluster, keyring, replicas, view, random, trustPolicy } = log
  const envelopes = new Envelopes({ cluster, keyring, replicas, view, random })
  const earlyReads = new EarlyReads(trustPolicy, 'quorum')
  const receiptAt = () => Promise.resolve(receipts[0])
  const reader = new Reader({ cluster, keyring, replicas, view, envelopes, earlyReads, receiptAt })
  const [right, wrong] = receipts.map(({ head }) =>
    reader.withReceipt({ position: one.position }, { client: new Uint8Array(16), head, treeSize: 0 } as ProvenPut),
  )
  expect(await right!.receipt()).toBe(receipts[0])
  await expect(wrong!.receipt()).rejects.toThrow(withCode('ERR_VERIFY_ANSWER'))
})

/**
 * AES-GCM of the padded content under the first key, with a tag that also holds under the second. The tag is linear in each
 * block of the ciphertext (NIST SP 800-38D §6.4), so one block inside the value is solved for.
 */
function sealedForBoth(first: Uint8Array, second: Uint8Array, context: Uint8Array, content: Uint8Array): Uint8Array {
  const gcm = (key: Uint8Array, text: Uint8Array) => {
    const cipher = createCipheriv('aes-256-gcm', key, new Uint8Array(12)).setAAD(context)
    return { text: concatBytes(cipher.update(text), cipher.final()), tag: cipher.getAuthTag() }
  }
  const tagOf = (key: Uint8Array, ciphertext: Uint8Array) => gcm(key, gcm(key, ciphertext).text).tag
  const plaintext = new Uint8Array(padme(4 + content.length))
  plaintext.set([0, 0, 0, content.length, ...content])
  const { text } = gcm(first, plaintext)
  const flipped = (bits: bigint) =>
    text.map((byte, at) => (at >= 32 && at < 48 ? byte ^ Number((bits >> BigInt(8 * (at - 32))) & 255n) : byte))
  const gap = (bits: bigint) =>
    [first, second].map((key) => BigInt(`0x${toHex(tagOf(key, flipped(bits)))}`)).reduce((a, b) => a ^ b)
  // Gaussian elimination. Each row is a change of the gap, and the flipped bits that cause it.
  const rows: (readonly [change: bigint, bits: bigint])[] = []
  const reduced = (start: readonly [bigint, bigint]) =>
    rows.reduce((row, [change, bits]) => ((row[0] ^ change) < row[0] ? [row[0] ^ change, row[1] ^ bits] : row), start)
  for (let bit = 1n; bit < 1n << 128n; bit <<= 1n) rows.push(reduced([gap(bit) ^ gap(0n), bit]))
  const ciphertext = flipped(reduced([gap(0n), 0n])[1])
  return concatBytes(ciphertext, tagOf(first, ciphertext))
}
