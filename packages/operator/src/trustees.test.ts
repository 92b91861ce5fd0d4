import { Keyring } from '@cipherlog/client'
import { contributed, testTrustees } from '@cipherlog/client/test-trustees'
import { decode, encode, fromBase64, toBase64 } from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { signLabelled } from '@cipherlog/crypto/signature'
import { dealingClaim, trusteesFile, type Dealing, type TrusteesFile } from '@cipherlog/format/trustees'
import { describe, expect, test } from 'vitest'
import { beginTrusteesKey, contributeToTrusteesKey } from './trustees.ts'

const world = await testTrustees()
const { guest, operator, people, testLog } = world
const [ana, ben, cy] = people
const trustees = people.map(({ identity }) => identity!.client)
const prefix = 'cipherlog-trustees:'
const fileOf = (text: string): TrusteesFile => decode(trusteesFile, fromBase64(text.slice(prefix.length)))
const textOf = (file: TrusteesFile): string => prefix + toBase64(encode(trusteesFile, file))
const refusal = (text: string) => ({ code: 'ERR_TRUSTEES', message: expect.stringContaining(text) as string })

/** Ana and Ben have dealt. */
const dealt = await contributed(world, [0, 1])

test('trustees deal, check and sign, and only then does an operator create their keyset', async () => {
  const last = await contributeToTrusteesKey(cy, dealt)
  expect(last.trustees.map(({ label, hasDealt, hasSigned }) => [label, hasDealt, hasSigned])).toEqual([
    ['ana', true, false],
    ['ben', true, false],
    ['cy', true, true],
  ])
  expect((await contributeToTrusteesKey(cy, last.text)).text).toBe(last.text)
  await expect(operator.createTrusteesKeyset(last.text)).rejects.toMatchObject(refusal('signature of ana, ben'))
  const { text, keyset, isComplete } = await contributeToTrusteesKey(
    ben,
    (await contributeToTrusteesKey(ana, last.text)).text,
  )
  expect(isComplete).toBe(true)

  // The call ends between its two events, and is repeated.
  let proposals = 0
  const stop = new AbortController()
  testLog.intercept = async ({ method }, next) => {
    const answer = await next()
    if (method === 'propose' && ++proposals === 1) stop.abort()
    return answer
  }
  await expect(operator.createTrusteesKeyset(text, { signal: stop.signal })).rejects.toThrow()
  await operator.createTrusteesKeyset(text)
  expect([proposals, guest.view.current.registry.activeEpoch(keyset)]).toEqual([2, 1])
  await expect(operator.createTrusteesKeyset(text)).rejects.toThrow('registered already')
  expect((await operator.addRecoveryKit(new Keyring())).gaps).toContainEqual(
    expect.objectContaining({ kind: 'trustees', keyset }),
  )
  await expect(operator.rotateKey({ keyset, readers: [ana.keyring], graceMs: 0 })).rejects.toThrow('never rotated')
  expect(await operator.removeReader(trustees[0]!)).toMatchObject({
    rotated: [],
    lacking: [],
    warnings: expect.arrayContaining([expect.objectContaining({ code: 'trustee-keeps-share' })]) as unknown,
  })
})

test('a trustee whose keyring cannot be saved does not sign', async () => {
  const keyring = new Keyring(cy.keyring.entries, { save: () => Promise.reject(new Error('the disk is full')) })
  await expect(contributeToTrusteesKey(await testLog.connect({ keyring }), dealt)).rejects.toThrow('the disk is full')
})

describe('a wrong dealing', () => {
  const { plan, dealings } = fileOf(dealt)
  const [[ofAna], [ofBen]] = dealings as [(typeof dealings)[0], (typeof dealings)[0]]

  test.each<[string, Partial<Dealing>]>([
    ['gives cy a share that does not fit', { commitments: [ofBen.commitments[0]!, ofAna.commitments[1]!] }],
    ['gives cy a share that does not fit', { shares: ofAna.shares }],
    ['lacks its proof of possession', { commitments: ofAna.commitments, possession: ofAna.possession }],
    ['has a commitment that is no valid point', { commitments: [ofBen.commitments[0]!, new Uint8Array(64)] }],
    ['is for another threshold', { commitments: [...ofBen.commitments, ofAna.commitments[1]!] }],
    ['is for another threshold or number of trustees', { shares: ofBen.shares.slice(1) }],
  ])('that %s is blamed on its dealer, and no share is kept', async (text, changes) => {
    const dealing = { ...ofBen, ...changes }
    const { signingKey } = ben.keyring.of('reader', ben.cluster)[0]!
    const signature = signLabelled(signingKey, labels.dealing, encode(dealingClaim, [plan, dealing]))
    const { length } = cy.keyring.entries
    const wrong = textOf({ ...fileOf(dealt), dealings: [dealings[0]!, [dealing, signature]] })
    await expect(contributeToTrusteesKey(cy, wrong)).rejects.toMatchObject(refusal(`The dealing of ben ${text}`))
    expect(cy.keyring.entries).toHaveLength(length)
  })
})

describe('a message between trustees', () => {
  const file = fileOf(dealt)
  const [first] = file.dealings as [(typeof file.dealings)[0]]

  test.each<[string, string]>([
    ['that is empty', ''],
    ['that is cut short', dealt.slice(0, -40)],
    ['with another threshold', textOf({ ...file, plan: { ...file.plan, threshold: 3 } })],
    ['with other trustees', textOf({ ...file, plan: { ...file.plan, trustees: trustees.toReversed() } })],
    ['with a dealing twice', textOf({ ...file, dealings: [first, first] })],
    [
      "with a dealing under another trustee's name",
      textOf({ ...file, dealings: [[{ ...first[0], dealer: 2 }, first[1]]] }),
    ],
    ['with a dealing of no trustee', textOf({ ...file, dealings: [[{ ...first[0], dealer: 3 }, first[1]]] })],
    ['with a signature before all have dealt', textOf({ ...file, ready: [[0, first[1]]] })],
  ])('%s is refused', async (_, text) => {
    await expect(contributeToTrusteesKey(cy, text)).rejects.toMatchObject(refusal('changed on its way'))
  })

  test('with a forged signature is refused', async () => {
    const signed = fileOf((await contributeToTrusteesKey(cy, dealt)).text)
    const forged = textOf({ ...signed, ready: [[0, signed.ready[0]![1]]] })
    await expect(contributeToTrusteesKey(ben, forged)).rejects.toMatchObject(refusal('changed on its way'))
  })

  test('is useless to a keyring that is not a trustee', async () => {
    await expect(contributeToTrusteesKey(guest, dealt)).rejects.toMatchObject({ code: 'ERR_KEY_MISSING' })
  })
})

test('key generation refuses a low threshold, a repeated trustee, and a client that is not a reader', async () => {
  const begin = (some: readonly Uint8Array[], threshold = 2) => beginTrusteesKey(guest, { trustees: some, threshold })
  await expect(begin(trustees, 1)).rejects.toThrow('from 2 to 3')
  await expect(begin([trustees[0]!, trustees[0]!])).rejects.toMatchObject(refusal('named twice'))
  await expect(begin([trustees[0]!, new Uint8Array(16)])).rejects.toMatchObject(refusal('no client'))
  const { client } = await operator.addClient({ grants: [], label: 'shop' })
  await expect(begin([trustees[0]!, client])).rejects.toMatchObject(refusal('shop has no reader keys'))
})
