/** Real nodes repair rotten trails without an operator, and a node without peers does so from a backup. */
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import { Cipherlog, inMemory } from '@cipherlog/client'
import { errorCode } from '@cipherlog/core'
import { describe, expect, onTestFinished, test } from 'vitest'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { quickenKeyring } from '../../support/quick-keyring.ts'

const passphrase = 'only for this test'
/** A pass begins a tenth of a second after a start, and then every six seconds. */
const fastScrubbing = `scrub_bytes_per_second = ${600 * 1024 * 1024}`

interface Diagnosis {
  readonly findings: { readonly code: string; readonly says: string }[]
  readonly trails: { readonly repairedFiles: number; readonly damagedTiles: number; readonly scrubbedAt?: number }[]
}

/** A running cluster whose first 256 leaves fill a pack. */
async function clusterOf(nodes: number) {
  const folder = fs.mkdtempSync(join(tmpdir(), 'cipherlog-trail-repair-'))
  const at = (...path: string[]): string => join(folder, ...path)
  const ofNode = (node: number, ...path: string[]): string => at('cluster/nodes', String(node), ...path)
  async function attempt(...words: string[]) {
    const io = testIo({
      CIPHERLOG_PASSPHRASE: passphrase,
      CIPHERLOG_NEW_PASSPHRASE: passphrase,
      XDG_CACHE_HOME: at('cache'),
    })
    return { code: await run(['--dir', at('cluster'), ...words], io), out: io.out(), err: io.err() }
  }
  async function cipherlog(...words: string[]): Promise<string> {
    const { code, out, err } = await attempt(...words)
    expect(code, `${words.join(' ')}: ${err}`).toBe(0)
    return out
  }
  onTestFinished(async () => {
    await attempt('down')
    fs.rmSync(folder, { recursive: true })
  })
  await cipherlog('init', '--nodes', String(nodes), '--base-port', '0')
  await quickenKeyring(at('cluster'), passphrase)
  const settings = Array.from({ length: nodes }, (_, i) => fs.readFileSync(ofNode(i + 1, 'node.toml'), 'utf8'))
  async function restart(storage: string, meanwhile: () => void | Promise<void> = () => {}): Promise<void> {
    await attempt('down')
    for (const [i, text] of settings.entries())
      fs.writeFileSync(ofNode(i + 1, 'node.toml'), `${text}\n[storage]\n${storage}\n`)
    await meanwhile()
    await cipherlog('up', '--detach')
  }
  await restart('scrub_bytes_per_second = 0')
  await cipherlog('namespaces', 'create', 'orders', '--machine', 'kv')
  const open = () => Cipherlog.open(at('cluster'), { passphrase, memory: inMemory() })
  await using log = await open()
  const leaves: number[] = []
  while ((leaves.at(-1) ?? 0) < 270) {
    leaves.push(
      Number(/#(\d+)/.exec((await log.kv('orders').put(`order-${leaves.length}`, leaves.length)).position)![1]),
    )
  }
  return {
    at,
    ofNode,
    attempt,
    cipherlog,
    restart,
    open,
    /** Flips a bit in the body or the bundle of an order. @returns whether the file is as before. */
    rot(node: number, packs: string, order: number): () => boolean {
      const file = ofNode(node, 'data/trail/tile', packs, '000')
      const bytes = fs.readFileSync(file)
      const offset = bytes.readUInt32BE(8 * leaves[order]!) + 40
      fs.writeFileSync(file, bytes.with(offset, bytes[offset]! ^ 4), { flag: 'r+' })
      return () => fs.readFileSync(file)[offset] === bytes[offset]
    },
    diagnose: async () => JSON.parse((await attempt('--json', 'doctor')).out) as Diagnosis,
    async read(order: number, timeoutMs?: number) {
      await using fresh = await open()
      return await fresh
        .kv('orders')
        .get(`order-${order}`, { timeoutMs })
        .then((found) => found?.value, errorCode)
    },
  }
}

describe('rotten trails', () => {
  test('cost three nodes with groups no read, no backup and no node', async () => {
    const { at, cipherlog, restart, rot, diagnose, read } = await clusterOf(3)
    // The orders are now in a log that has ended.
    await cipherlog('cluster', 'groups', 'on', '--yes')
    await cipherlog('put', 'orders', 'later', '1')

    // No scrubber runs, so the backup meets the damage on whichever replica it asks.
    for (const node of [1, 2, 3]) rot(node, 'body', 10 * node)
    await cipherlog('backup', at('backup'))

    const flips = [1, 2, 3].map((node) => rot(node, 'bundle', 10 * node + 1))
    expect(await Promise.all([11, 21, 31].map((order) => read(order)))).toEqual([11, 21, 31])

    await restart(fastScrubbing, () => void flips.push(...[1, 2, 3].map((node) => rot(node, 'body', 10 * node + 2))))
    await expect.poll(() => flips.every((isRepaired) => isRepaired())).toBe(true)
    expect(await cipherlog('cluster', 'status', '--wait')).toMatch(/^trails of \w+: \d+ files repaired, .*scrubbed/m)
    const { findings, trails } = await diagnose()
    expect(findings.filter(({ code }) => code === 'disk-decays')).toHaveLength(3)
    expect(trails).toMatchObject(Array.from({ length: 3 }, () => ({ damagedTiles: 0 })))
  })

  // The high bit makes the checkpoint unreadable, so the node with the only intact policy chain fetches the trail's end again.
  test.each([1, 128])(
    'get the checkpoints and policy chains of ended logs back, from different peers (bit %i)',
    async (signatureBit) => {
      const { at, ofNode, cipherlog, read } = await clusterOf(3)
      await cipherlog('cluster', 'groups', 'on', '--yes')
      await cipherlog('put', 'orders', 'later', '1')
      await cipherlog('backup', at('backup'))
      await cipherlog('down')
      fs.renameSync(at('cluster/nodes'), at('lost'))
      await cipherlog('restore', at('backup'), '--nodes', '3', '--yes')
      await cipherlog('up', '--detach')
      await cipherlog('cluster', 'status', '--wait')
      await cipherlog('down')

      const trails = fs.globSync(['trail-0', 'groups/*/trail'], { cwd: ofNode(1, 'data') })
      const ended = trails.filter(
        (trail) => !fs.existsSync(ofNode(1, 'data', trail, '../state')) || trail === 'trail-0',
      )
      expect(ended).toHaveLength(2)
      const flip = (file: string, offset: number, bit = 1) => {
        const bytes = fs.readFileSync(file)
        const damaged = bytes.with(offset, bytes.at(offset)! ^ bit)
        fs.writeFileSync(file, damaged)
        return () => fs.existsSync(file) && !fs.readFileSync(file).equals(damaged)
      }
      const flips = ended.flatMap((trail) => [
        // The origin, a signature, and a key in the genesis.
        flip(ofNode(1, 'data', trail, 'checkpoint'), 30),
        flip(ofNode(2, 'data', trail, 'checkpoint'), -20, signatureBit),
        flip(ofNode(1, 'data', trail, 'policy-chain'), 300),
        flip(ofNode(3, 'data', trail, 'policy-chain'), -20),
      ])
      await cipherlog('up', '--detach')
      await expect.poll(() => flips.map((isReplaced) => isReplaced())).not.toContain(false)
      await cipherlog('cluster', 'status', '--wait')
      expect(await read(5)).toBe(5)
      for (const trail of ended) {
        for (const name of ['checkpoint', 'policy-chain']) {
          const intact = fs.readFileSync(at('backup', trail === 'trail-0' ? 'trail' : trail, name))
          for (const node of [1, 2, 3])
            await expect.poll(() => fs.readFileSync(ofNode(node, 'data', trail, name))).toEqual(intact)
        }
      }
    },
  )

  test('cost a single node only the damaged values, until a backup supplies them', async () => {
    const { at, ofNode, attempt, cipherlog, restart, open, rot, diagnose, read } = await clusterOf(1)
    await cipherlog('backup', at('backup'))
    const erased = fs.readFileSync(ofNode(1, 'data/trail/tile/body/000'))
    {
      await using log = await open()
      // This also removes the write-ahead log, which has another copy of the first leaves.
      await log.untilErased(await log.kv('orders').erase('order-7'), { timeoutMs: 120_000 })
    }
    const whole = fs.readFileSync(ofNode(1, 'data/trail/tile/body/000'))
    expect(whole.equals(erased)).toBe(false)

    await restart(fastScrubbing, async () => {
      rot(1, 'body', 30)
      expect((await attempt('node', 'fsck', '1')).err).toMatch(/Keep its trail.*`storage\.seed`/)
    })
    expect([await read(29), await read(30, 2000)]).toEqual([29, expect.stringMatching(/ERR_(UNAVAILABLE|TIMEOUT)/)])
    const lost = async () => (await diagnose()).findings.find(({ code }) => code === 'trail-damaged')?.says
    await expect.poll(lost).toContain('tile/body/000')

    // Without its folder the node must not start, and go on without its history.
    await cipherlog('down')
    fs.rmSync(ofNode(1, 'data/trail'), { recursive: true })
    expect((await attempt('up', '--detach')).err).toContain('`storage.seed`')
    fs.mkdirSync(at('foreign/trail'), { recursive: true })
    fs.writeFileSync(at('foreign/trail/checkpoint'), 'example.test/other/0\n')
    const useless = `seed = ${JSON.stringify(`${at('deleted')}:${at('foreign')}`)}`
    await expect(restart(useless)).rejects.toThrow('`storage.seed`')
    expect(fs.existsSync(ofNode(1, 'data/trail'))).toBe(false)

    await restart(`seed = ${JSON.stringify(at('backup'))}`)
    await cipherlog('cluster', 'status', '--wait')
    expect(await Promise.all([29, 30, 7].map((order) => read(order)))).toEqual([29, 30, undefined])
    expect(fs.readFileSync(ofNode(1, 'data/trail/tile/body/000')).equals(whole)).toBe(true)
  })
})
