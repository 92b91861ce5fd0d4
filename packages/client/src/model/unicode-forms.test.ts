import { composed, readableForms, storedForms } from '@cipherlog/value/unicode-forms'
import { beforeAll, describe, expect, test, vi } from 'vitest'
import type { Cipherlog } from '../cipherlog.ts'
import { testWorld, type TestWorld } from '../fixtures/test-world.fixture.ts'

const typed = 'Übersicht Köln.pdf'
const fromMacOs = typed.normalize('NFD')

/** Earlier versions stored every name in the form in which it was given. */
async function asEarlierVersion<T>(write: () => Promise<T>): Promise<T> {
  const normalize = vi.spyOn(String.prototype, 'normalize').mockImplementation(function (this: string) {
    return String(this)
  })
  try {
    return await write()
  } finally {
    normalize.mockRestore()
  }
}

describe('names of values', () => {
  let world: TestWorld
  let log: Cipherlog
  beforeAll(async () => {
    world = await testWorld()
    log = await world.connect()
  })
  const read = async (name: string) => (await log.kv('orders').get(name))?.value
  const questions = async (name: string) => {
    world.testLog.calls.length = 0
    await read(name)
    return world.testLog.calls.filter(({ method }) => method === 'value').length
  }

  test('all Unicode normalizations of a name are the same name', async () => {
    await log.kv('orders').put(fromMacOs, 1)
    expect([await read(typed), await read(fromMacOs)]).toEqual([1, 1])
    await log.kv('orders').put(typed, 2)
    expect([await read(typed), await read(fromMacOs)]).toEqual([2, 2])
    await log.kv('orders').delete(fromMacOs)
    expect([await read(typed), await read(fromMacOs)]).toEqual([undefined, undefined])
  })

  // Reported elsewhere: names with slashes, `%` or a non-breaking space were refused or mixed up.
  // https://github.com/hashicorp/consul/issues/3476 https://github.com/hashicorp/consul/issues/13236
  // https://github.com/hashicorp/consul/issues/13838 https://github.com/hashicorp/consul/issues/15933
  test('names that paths, URLs or object keys would confuse stay distinct', async () => {
    const names = [
      'a/b',
      '/a/b',
      'a/b/',
      'a//b',
      'a/./b',
      'a/../b',
      'a%2Fb',
      'a%2fb',
      'a%252Fb',
      'a+b',
      'a b',
      'a\u00a0b',
      'a b ',
      'A/B',
      'a\\b',
      'a\0b',
      'a\tb',
      'a?b=1',
      'a#b',
      '.',
      '..',
      '*',
      '0',
      '00',
      '__proto__',
      'constructor',
      'toString',
      'ß',
      'ss',
      'ı',
      'i',
      '👩‍💻',
      '👩💻',
      'x'.repeat(1024),
      'x'.repeat(1023),
    ]
    await Promise.all(names.map((name) => log.kv('orders').put(name, `of ${name}`)))
    for (const name of names) expect(await read(name)).toBe(`of ${name}`)
    await log.kv('orders').delete('a//b')
    expect([await read('a//b'), await read('a/b')]).toEqual([undefined, 'of a/b'])
  })

  test('a value that an earlier version stored stays readable until it is overwritten or deleted', async () => {
    await asEarlierVersion(() => log.kv('orders').put(fromMacOs, 'old'))
    expect(await read(fromMacOs)).toBe('old')
    await log.kv('orders').put(typed, 'new')
    expect([await read(typed), await read(fromMacOs)]).toEqual(['new', 'new'])
    await asEarlierVersion(() => log.kv('orders').put(fromMacOs, 'by an earlier version again'))
    expect(await read(fromMacOs)).toBe('by an earlier version again')
    await log.kv('orders').delete(typed)
    expect([await read(typed), await read(fromMacOs)]).toEqual([undefined, undefined])
  })

  test('only a name that is not normalized needs a second request', async () => {
    await log.kv('orders').put('plain', 1)
    await log.kv('orders').put(typed, 1)
    expect([await questions('plain'), await questions(typed), await questions(fromMacOs)]).toEqual([1, 1, 2])
  })
})

test('a name stays as given if normalization would exceed the length limit', () => {
  // Three bytes, composed six (a composition exclusion of Unicode).
  const name = '\u0958'.repeat(300)
  expect([composed(name), readableForms(name), storedForms(name)]).toEqual([name, [name], [name]])
  expect(composed('\u0958')).toBe('\u0915\u093c')
})
