import { byForm } from '@cipherlog/testkit/long-form'
import { describe, expect, it } from 'vitest'
import type { Disk } from '../../../../packages/storage/src/disk/disk.ts'
import { createMemoryDisk, type MemoryDisk } from '../../../../packages/storage/src/disk/memory-disk.ts'
import { seededRandom } from '../../../../packages/storage/src/random.fixture.ts'
import {
  codeOf,
  entries,
  entry,
  group,
  identity,
  peer,
} from '../../../../packages/storage/src/wal/compliance.fixture.ts'
import { doublewriteName } from '../../../../packages/storage/src/wal/doublewrite.ts'
import { createMemoryWal, createWal } from '../../../../packages/storage/src/wal/segmented-wal.ts'
import { segmentNames } from '../../../../packages/storage/src/wal/segment.ts'
import type { Wal } from '../../../../packages/storage/src/wal/wal.ts'

const options = { identity, segmentBytes: 1400 }
const appends = 14

/** A clock whose timers fire only when the test says so. */
function manualClock() {
  const timers = new Set<() => void>()
  return {
    timers,
    after(_ms: number, run: () => void) {
      timers.add(run)
      return () => void timers.delete(run)
    },
  }
}

/** Appends one entry at a time, with a HardState now and then. Returns the last acknowledged index. */
async function appendAll(wal: Wal): Promise<number> {
  for (let index = 1; index <= appends; index++) {
    const commit = index - 1
    const hardState = index % 3 === 1 ? { term: 1, votedFor: peer, commit } : undefined
    const code = await codeOf(wal.append({ ...entries(1, index, index), hardState }))
    if (code !== undefined) return index - 1
  }
  return appends
}

/**
 * A disk whose power fails during its write number `at`. Of the other writes under way, some are still synced.
 * @param random - decides which ones; by default none.
 * @param path - counts only writes to this file.
 */
function failingDuring(disk: MemoryDisk, at: number, random = () => 1, path?: string): Disk {
  let writes = 0
  let isFailing = false
  return {
    ...disk,
    async open(name, how) {
      const file = await disk.open(name, how)
      const unsynced = await disk.open(name)
      return {
        ...file,
        async write(bytes, position) {
          if (path === undefined || path === name) writes++
          const isOther = isFailing
          isFailing ||= writes >= at
          if (!isFailing || (isOther && random() < 0.5)) return file.write(bytes, position)
          await unsynced.write(bytes, position)
          // Writes that were started together are all under way by now.
          await new Promise((resolve) => setImmediate(resolve))
          disk.crash()
          throw new Error('no power')
        },
      }
    },
  }
}

/** Opens the log after a power loss. It must hold everything up to `acknowledged`, and lack nothing. */
async function expectWhole(disk: MemoryDisk, acknowledged: number): Promise<number> {
  const wal = createMemoryWal(options, disk)
  const { damage, group: contentsOf } = await wal.open()
  const { refs, holes, recovery } = contentsOf(group)
  expect([holes, recovery]).toEqual([[], undefined])
  expect(damage.filter(({ outcome }) => outcome !== 'cut' && outcome !== 'mended')).toEqual([])
  expect(refs.length).toBeGreaterThanOrEqual(acknowledged)
  if (refs.length > 0) expect(await wal.read(group, 1, refs.length, 1e6)).toEqual(entries(1, 1, refs.length).entries)
  await wal.append(entries(1, refs.length + 1, refs.length + 1))
  await wal.close()
  return refs.length
}

describe('a power loss while segment and doublewrite file are both being written', () => {
  it.each([
    ['this version', false],
    ['an older version, which ignores the doublewrite file,', true],
  ])('%s finds everything acknowledged, and does not mistake a torn write for damage', async (_, isOlder) => {
    const found = { more: 0, equal: 0 }
    const seeds = byForm(8, 20)
    for (let at = 1; ; at++) {
      let acknowledged = 0
      for (let seed = 0; seed < seeds; seed++) {
        const disk = createMemoryDisk()
        const how = { ...options, preallocate: seed % 2 === 0, clock: seed % 4 < 2 ? manualClock() : undefined }
        const wal = createWal(failingDuring(disk, at, seededRandom(seed)), how)
        await wal.open()
        acknowledged = await appendAll(wal)
        disk.crash()
        disk.restart(seededRandom(100 * at + seed))
        if (isOlder) await disk.remove(doublewriteName)
        found[(await expectWhole(disk, acknowledged)) > acknowledged ? 'more' : 'equal']++
      }
      if (acknowledged === appends) break
    }
    expect(Math.min(found.more, found.equal)).toBeGreaterThan(2.5 * seeds)
  })
})

describe('damage to the newest entries before the refs file has their headers', () => {
  /** Power fails at the first write to the refs file after entry `first`. Later entries are in two files. */
  async function withoutHeaders(): Promise<{ disk: MemoryDisk; acknowledged: number }> {
    const disk = createMemoryDisk()
    const { refs } = segmentNames(0)
    // The first write is the file's header, the second has the headers of the first flush.
    const wal = createWal(failingDuring(disk, 3, undefined, refs), { identity })
    await wal.open()
    const acknowledged = await appendAll(wal)
    disk.restart('lost')
    return { disk, acknowledged }
  }

  it('is repaired from the doublewrite file, wherever it is', async () => {
    const { disk, acknowledged } = await withoutHeaders()
    expect(acknowledged).toBeGreaterThan(1)
    const { wal: name } = segmentNames(0)
    const good = (await disk.readFile(name))!
    const twice = (await disk.readFile(doublewriteName))!
    const refs = (await disk.readFile(segmentNames(0).refs))!
    const from = 512 + 127 + 107
    expect(good.length).toBeGreaterThan(from)
    for (let at = from; at < good.length; at++) {
      for (const damaged of [good.with(at, good[at]! ^ 4), good.slice().fill(0, at), good.slice(0, at)]) {
        disk.damage(name, () => damaged)
        disk.damage(doublewriteName, () => twice)
        disk.damage(segmentNames(0).refs, () => refs)
        await expectWhole(disk, acknowledged)
      }
    }
  })

  it('is repaired in each append of a flush with several appends', async () => {
    const disk = createMemoryDisk()
    const wal = createMemoryWal({ identity, clock: manualClock() }, disk)
    await wal.open()
    await wal.append(entries(1, 1, 1))
    const { wal: name, refs } = segmentNames(0)
    const from = (await disk.readFile(name))!.length
    await Promise.all([2, 3, 4].map((index) => wal.append(entries(1, index, index))))
    await wal.append(entries(1, 5, 5))
    disk.crash()
    disk.restart('lost')
    const names = [name, refs, doublewriteName]
    const good = await Promise.all(names.map(async (each) => (await disk.readFile(each))!))
    expect(good[0]!.length).toBeGreaterThan(from)
    for (let at = from; at < good[0]!.length; at++) {
      names.forEach((each, number) => disk.damage(each, () => good[number]!))
      disk.damage(name, (bytes) => bytes.with(at, bytes[at]! ^ 4))
      await expectWhole(disk, 5)
    }
  })

  it('is harmless in the doublewrite file', async () => {
    const { disk, acknowledged } = await withoutHeaders()
    const twice = (await disk.readFile(doublewriteName))!
    const files = Object.values(segmentNames(0))
    const good = await Promise.all(files.map((name) => disk.readFile(name)))
    for (let at = 0; at < twice.length; at++) {
      disk.damage(doublewriteName, () => twice.with(at, twice[at]! ^ 0x80))
      files.forEach((name, number) => disk.damage(name, () => good[number]!))
      await expectWhole(disk, acknowledged)
    }
  })
})

describe('the headers of short flushes', () => {
  it.each(['their timer fires', 'the log is closed'])('share one write to the refs file when %s', async (when) => {
    const [disk, clock] = [createMemoryDisk(), manualClock()]
    const wal = createMemoryWal({ identity, clock }, disk)
    const headers = async () => ((await disk.readFile(segmentNames(0).refs))!.length - 512) / 100
    await wal.open()
    for (let index = 1; index <= 5; index++) await wal.append(entries(1, index, index))
    expect([await headers(), clock.timers.size]).toEqual([1, 1])
    if (when === 'the log is closed') await wal.close()
    else for (const fire of clock.timers) fire()
    await expect.poll(headers).toBe(5)
    expect(clock.timers.size).toBe(0)
  })
})

describe('the doublewrite file', () => {
  it('is ignored if an older version has since written the log without it', async () => {
    const disk = createMemoryDisk()
    const wal = createMemoryWal({ identity }, disk)
    await wal.open()
    for (let index = 1; index <= 4; index++) await wal.append(entries(1, index, index))
    await wal.close()
    const { wal: name, refs } = segmentNames(0)
    // An older version has cut entries 3 and 4 and has written another entry 3.
    const old = (await disk.readFile(doublewriteName))!
    disk.damage(name, (bytes) => bytes.slice(0, 512 + 2 * 107))
    disk.damage(refs, (bytes) => bytes.slice(0, 512 + 2 * 100))
    await disk.remove(doublewriteName)
    const older = createMemoryWal({ identity }, disk)
    await older.open()
    await older.append(entries(2, 3, 3))
    await older.close()
    await disk.open(doublewriteName)
    disk.damage(doublewriteName, () => old)
    const { group: contentsOf } = await createMemoryWal({ identity }, disk).open()
    expect(contentsOf(group).refs.map(({ index, term }) => [index, term])).toEqual([
      [1, 1],
      [2, 1],
      [3, 2],
    ])
  })

  it('is used only for short flushes, and an append never resolves before an earlier one', async () => {
    const disk = createMemoryDisk()
    const { refs } = segmentNames(0)
    let letGo = () => {}
    const gate = new Promise<void>((resolve) => (letGo = resolve))
    let isHeld = false
    const slow: Disk = {
      ...disk,
      async open(path, how) {
        const file = await disk.open(path, how)
        if (path !== refs) return file
        return {
          ...file,
          async write(bytes, position) {
            if (isHeld) await gate
            await file.write(bytes, position)
          },
        }
      },
    }
    const wal = createWal(slow, { identity, flushBytesMax: 1 })
    await wal.open()
    await wal.append(entries(1, 1, 1))
    isHeld = true
    const order: number[] = []
    await wal.append(entries(1, 2, 2))
    const long = { group, entries: [entry(3, 1, new Uint8Array(70_000))], fencingTerm: 1 }
    const pending = [long, entries(1, 4, 4)].map((append, at) => wal.append(append).then(() => order.push(at)))
    for (let turn = 0; turn < 20; turn++) await new Promise((resolve) => setImmediate(resolve))
    expect(order).toEqual([])
    letGo()
    await Promise.all(pending)
    expect(order).toEqual([0, 1])
    await wal.append(entries(1, 5, 5))
    await wal.close()
  })
})

describe('long and short flushes in turn', () => {
  const lengths = [400_000, 70_000, 10, 300_000, 20, 66_000, 30]
  const all = lengths.map((length, i) => entry(i + 1, 1, new Uint8Array(length).fill(i + 1)))

  it('keep what was acknowledged when the power fails during any write, although long flushes share a buffer', async () => {
    for (let at = 1, acknowledged = 0; acknowledged < all.length; at++) {
      const disk = createMemoryDisk()
      const how = { identity, segmentBytes: 1_000_000, preallocate: true }
      const wal = createWal(failingDuring(disk, at, seededRandom(at)), how)
      await wal.open()
      for (acknowledged = 0; acknowledged < all.length; acknowledged++)
        if ((await codeOf(wal.append({ group, entries: [all[acknowledged]!], fencingTerm: 1 }))) !== undefined) break
      disk.crash()
      disk.restart(seededRandom(at))
      const reopened = createMemoryWal(how, disk)
      const { refs, holes, recovery } = (await reopened.open()).group(group)
      expect([holes, recovery, refs.length >= acknowledged]).toEqual([[], undefined, true])
      for (const { index } of refs) {
        const [read] = await reopened.read(group, index, index, 1e6)
        expect(Buffer.compare(read!.payload!, all[index - 1]!.payload!)).toBe(0)
      }
      await reopened.close()
    }
  })

  it('allocate space with zeros again only after several short flushes in a row', async () => {
    const disk = createMemoryDisk()
    const written: number[] = []
    const counting: Disk = {
      ...disk,
      async open(name, how) {
        const file = await disk.open(name, how)
        const write: typeof file.write = (bytes, position) => (written.push(bytes.length), file.write(bytes, position))
        return name === segmentNames(0).wal ? { ...file, write } : file
      },
    }
    const wal = createWal(counting, { identity, segmentBytes: 2_000_000, preallocate: true })
    await wal.open()
    await wal.append({ group, entries: [all[0]!], fencingTerm: 1 })
    written.length = 0
    for (let index = 2; index <= 11; index++) await wal.append(entries(1, index, index))
    await wal.close()
    expect(written.map((bytes) => bytes > 1000)).toEqual([...Array(8).fill(false), true, false])
  })
})
