import { once } from 'node:events'
import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import type { IncomingMessage } from 'node:http'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { errorCode, toBase64, toHex, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import { assembleNote, consistencyProof, cosignCheckpoint, signCheckpoint } from '@cipherlog/merkle/tree'
import {
  cosignatureKeyType,
  ed25519KeyType,
  formatAddCheckpoint,
  formatCheckpoint,
  formatVkey,
  openNote,
  parseCheckpoint,
  parseNote,
  type VerifierKey,
} from '@cipherlog/merkle/verify'
import { verifySplitView } from '@cipherlog/registry'
import { fixtureTree } from '@cipherlog/testkit/paper-tree'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { runWitness, type RunningWitness } from './run-witness.ts'
import { createWitness, signedNotes } from './witness-folder.ts'
import { Witness, type WitnessStore } from './witness.ts'

/** A key pair under a note name; the seed is 32 times `seed`. */
function keyPair(name: string, type: VerifierKey['type'], seed: number) {
  const secretKey = new Uint8Array(32).fill(seed)
  const key: VerifierKey = { name, type, publicKey: publicKeyOf(secretKey) }
  return { name, secretKey, key }
}
const origin = 'cipherlog.example/log'
const logKey = keyPair(origin, ed25519KeyType, 1)
const replica = keyPair('cipherlog.example/replica/2', cosignatureKeyType, 2)

const tree = fixtureTree(300)
function note(size: number, rootHash = tree.roots[size]!): string {
  const text = formatCheckpoint({ origin, size, rootHash })
  return assembleNote(text, [signCheckpoint(text, logKey), cosignCheckpoint(text, { ...replica, timeSeconds: 1 })])
}
const request = async (oldSize: number, size: number): Promise<Uint8Array> =>
  utf8(
    formatAddCheckpoint({
      oldSize,
      proof: await consistencyProof(oldSize, size, tree.readTile),
      checkpoint: note(size),
    }),
  )

let folder: string
let now = 1_800_000_000_000
const clock = { now: () => now }
beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-witness-'))
  now += 60_000
})
afterEach(() => rm(folder, { recursive: true, force: true }))

const secretKey = new Uint8Array(32).fill(7)
const own = keyPair('witness.example/w', 4, 7).key
function witnessOn(store: WitnessStore, logs: readonly VerifierKey[] = [logKey.key]): Witness {
  return new Witness({ name: own.name, secretKey, logs: () => logs, store, clock, onSplitView: () => {} })
}
async function folderStore(): Promise<WitnessStore> {
  await createWitness(folder, own.name, { bytes: (length) => new Uint8Array(length).fill(7) })
  return signedNotes(folder, own)
}

describe('a witness (c2sp.org/tlog-witness)', () => {
  test('signs the first checkpoint of a log, and later checkpoints that extend it', async () => {
    const witness = witnessOn(await folderStore())
    for (const [before, size] of [
      [0, 5],
      [5, 5],
      [5, 8],
      [8, 255],
      [255, 256],
      [256, 300],
    ] as const) {
      now += 60_000
      const { status, body } = await witness.add(await request(before, size))
      expect(status).toBe(200)
      const { signatures } = openNote(note(size) + body, [own])
      expect(signatures).toEqual([{ key: own, timeSeconds: now / 1000 }])
    }
    expect(parseCheckpoint(parseNote((await witness.signed(origin))!).text).size).toBe(300)
  })

  test('signs size 0 only with the root of the empty tree', async () => {
    const store = await folderStore()
    const witness = witnessOn(store)
    const wrong = note(3).replace('\n3\n', '\n0\n')
    expect((await witness.add(utf8(`old 0\n\n${wrong}`))).status).toBe(422)
    expect(await store.read(origin)).toBeUndefined()
    expect((await witness.add(utf8(`old 0\n\n${note(0, sha256(new Uint8Array()))}`))).status).toBe(200)
  })

  test.each([
    ['no request', () => utf8('hello'), 400],
    ['an old size above the new one', async () => utf8(`old 9\n\n${note(8)}`), 400],
    ['a checkpoint that is none', () => utf8(`old 5\n\n${note(8).replace('\n8\n', '\n08\n')}`), 400],
    ['another log', () => utf8(`old 5\n\n${note(8).replaceAll(origin, 'other.example')}`), 404],
    ['another key', () => utf8(`old 5\n\n${signedBy(keyPair(origin, ed25519KeyType, 8))}`), 403],
    ['a forged signature', () => utf8(`old 5\n\n${note(9).replace(text(9), text(8))}`), 403],
    ['only cosigners', () => utf8(`old 5\n\n${note(8).replace(/\u2014 cipherlog.example\/log .*\n/, '')}`), 403],
    ['a wrong old size', async () => request(4, 8), 409],
    ['old size 0', async () => request(0, 8), 409],
    ['no proof', () => utf8(`old 5\n\n${note(8)}`), 422],
    ['another proof', async () => utf8((await textOf(request(5, 7))).replace(note(7), note(8))), 422],
    ['another root for the same size', () => utf8(`old 5\n\n${note(5, tree.roots[6])}`), 422],
  ] as const)('refuses %s, and signs nothing', async (_, make, status) => {
    const store = await folderStore()
    const witness = witnessOn(store)
    await witness.add(await request(0, 5))
    const before = await store.read(origin)
    const answer = await witness.add(await make())
    expect([answer.status, answer.body.includes('\u2014')]).toEqual([status, false])
    if (status === 409) expect([answer.body, answer.contentType]).toEqual(['5\n', 'text/x.tlog.size'])
    expect(await store.read(origin)).toBe(before)
  })

  test('handles requests in sequence, so that a smaller tree never follows a larger one', async () => {
    const witness = witnessOn(await folderStore())
    await witness.add(await request(0, 5))
    const answers = await Promise.all([20, 10, 30, 7].map(async (size) => witness.add(await request(5, size))))
    expect(answers.map(({ status }) => status).sort()).toEqual([200, 409, 409, 409])
  })

  test('reuses its signature for ten seconds, without another disk write', async () => {
    let writes = 0
    const store = await folderStore()
    const witness = witnessOn({ read: (log) => store.read(log), write: (...args) => (writes++, store.write(...args)) })
    const first = await witness.add(await request(0, 5))
    now += 5_000
    expect(await witness.add(await request(5, 5))).toEqual(first)
    expect(writes).toBe(1)
    now += 10_000
    expect(await witness.add(await request(5, 5))).not.toEqual(first)
  })

  test('signs only durable state, and signs no conflicting checkpoint after a power loss', async () => {
    let disk: string | undefined
    let hasPower = true
    const store: WitnessStore = {
      read: () => Promise.resolve(disk),
      write(_origin, next) {
        // The write has reached the disk, and nobody has learned that.
        disk = next
        return hasPower ? Promise.resolve() : Promise.reject(new Error('power loss'))
      },
    }
    await witnessOn(store).add(await request(0, 5))
    hasPower = false
    await expect(witnessOn(store).add(await request(5, 20))).rejects.toThrow('power loss')
    hasPower = true
    const after = witnessOn(store)
    expect((await after.add(utf8(`old 20\n\n${note(20, tree.roots[21])}`))).status).toBe(422)
    expect((await after.add(await request(5, 20))).status).toBe(409)
    expect((await after.add(await request(20, 20))).status).toBe(200)
  })

  test('signs nothing more for a log whose state is damaged', async () => {
    await witnessOn(await folderStore()).add(await request(0, 5))
    const [name] = await readdir(join(folder, 'signed'))
    const file = join(folder, 'signed', name!)
    await writeFile(file, (await readFile(file, 'utf8')).replace('\n5\n', '\n4\n'))
    const failed = witnessOn(signedNotes(folder, own)).add(await request(0, 5))
    expect(errorCode(await failed.catch((error: unknown) => error))).toBe('ERR_WITNESS_STATE')
  })
})

describe('a witness over HTTP', () => {
  let running: RunningWitness
  const alarms: string[] = []
  const warnings: string[] = []
  beforeEach(async () => {
    await createWitness(folder, own.name, { bytes: (length) => new Uint8Array(length).fill(7) })
    await writeFile(join(folder, 'logs'), `# of this test\nlog ${formatVkey(logKey.key)}\nquorum none\n`)
    running = await runWitness(
      folder,
      { host: '127.0.0.1', port: 0 },
      {
        clock,
        warn: (warning) => void warnings.push(warning),
        onSplitView: (_origin, file) => void alarms.push(file),
      },
    )
  })
  afterEach(() => {
    running.server.closeAllConnections()
    running.server.close()
  })
  const post = async (body: Uint8Array | string): Promise<[number, string]> => {
    const response = await fetch(`${running.url}/add-checkpoint`, { method: 'POST', body: body as BodyInit })
    return [response.status, await response.text()]
  }

  test('serves logs and monitors, and learns of new logs without a restart', async () => {
    expect(running.vkey).toBe(formatVkey(own))
    expect((await post(await request(0, 5)))[0]).toBe(200)
    const hash = toHex(sha256(utf8(origin)))
    const newest = await (await fetch(`${running.url}/${hash}/checkpoint`)).text()
    expect(openNote(newest, [own, logKey.key]).signatures).toHaveLength(2)

    const other = keyPair('other.example', ed25519KeyType, 12)
    const { text: body } = parseNote(note(5))
    const ofOther = body.replace(origin, other.name)
    const signed = `old 0\n\n${ofOther}\n${signCheckpoint(ofOther, other)}`
    expect((await post(signed))[0]).toBe(404)
    await writeFile(join(folder, 'logs'), `log ${formatVkey(logKey.key)}\nlog ${formatVkey(other.key)}\n`)
    expect((await post(signed))[0]).toBe(200)
    // A broken file changes nothing.
    await writeFile(join(folder, 'logs'), 'log nothing\n')
    expect((await post(await request(5, 6)))[0]).toBe(200)
    expect(warnings.at(-1)).toMatch(/logs:1: .* The logs stay as they were\.$/)
  })

  test('limits the size of requests', async () => {
    expect((await post('x'.repeat(200_000)))[0]).toBe(413)
    expect((await post(''))[0]).toBe(400)
    expect((await fetch(`${running.url}/add-checkpoint`)).status).toBe(405)
    expect((await fetch(`${running.url}/../witness.key`)).status).toBe(404)
    expect((await post(await request(0, 5)))[0]).toBe(200)
  })

  test('does not log clients that disconnect in the middle of a request', async () => {
    const before = warnings.length
    const socket = connect(Number(new URL(running.url).port), '127.0.0.1')
    socket.write('POST /add-checkpoint HTTP/1.1\r\nhost: w\r\ncontent-length: 9\r\n\r\nold')
    const [served] = (await once(running.server, 'request')) as [IncomingMessage]
    socket.destroy()
    await new Promise((resolve) => served.once('close', resolve))
    expect((await post(await request(0, 5)))[0]).toBe(200)
    expect(warnings.slice(before)).toEqual([])
  })

  // Reported elsewhere: a witness that noticed a forked log could not prove it.
  // https://github.com/FiloSottile/torchwood/issues/72
  test('keeps two roots of one size as evidence that anybody can check', async () => {
    await post(await request(0, 5))
    // One pair is enough: a hostile log could sign without end.
    for (const other of [6, 6, 7, 8]) {
      expect((await post(`old 5\n\n${note(5, tree.roots[other])}`))[0]).toBe(422)
      await expect.poll(() => alarms.length).toBe(1)
    }
    expect(await readdir(join(folder, 'split-views'))).toHaveLength(1)
    const found = verifySplitView(await readFile(alarms[0]!, 'utf8'))
    expect(found.checkpoints.map(({ rootHash }) => toBase64(rootHash))).toEqual(
      [5, 6].map((n) => toBase64(tree.roots[n]!)),
    )
    expect(found.logKeys).toEqual([formatVkey(logKey.key)])
  })
})

const text = (size: number): string => parseNote(note(size)).text
const textOf = async (bytes: Promise<Uint8Array>): Promise<string> => Buffer.from(await bytes).toString()
function signedBy(key: typeof logKey): string {
  return `${text(8)}\n${signCheckpoint(text(8), key)}`
}
