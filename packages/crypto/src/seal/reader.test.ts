import { concatBytes, emptyBytes, errorCode, fromHex, type Random, systemRandom, toHex, utf8 } from '@cipherlog/core'
import { Aes256Gcm, CipherSuite, EncapError, HkdfSha256 } from '@hpke/core'
import { XWing } from '@hpke/hybridkem-x-wing'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { sha256Of } from '../hash/index.ts'
import { generateReaderKey, openFromSender, readerKeyId, sealToReader } from './index.ts'

const info = utf8('info')
const plaintext = new Uint8Array(32).fill(9)
const pair = await generateReaderKey(systemRandom)
const sealed = await sealToReader({ publicKey: pair.publicKey, info, plaintext, random: systemRandom })
const codeOf = (opening: Promise<unknown>) => opening.then(() => undefined, errorCode)

describe('HPKE with X-Wing', () => {
  test('draft-connolly-cfrg-xwing-kem: the first test vector expands its seed to its public key', async () => {
    const seed = fromHex('7f9c2ba4e88f827d616045507605853ed73b8093f6efbc88eb1a6eacfa66ef26')
    const random: Random = { bytes: () => seed.slice() }
    const { secretKey, publicKey } = await generateReaderKey(random)
    expect(secretKey).toEqual(seed)
    expect(publicKey).toHaveLength(1216)
    expect(toHex(publicKey.subarray(0, 16))).toBe('e2236b35a8c24b39b10aa1323a96a919')
    expect(toHex(publicKey.subarray(1184))).toBe('859edb06eff389b27dce59844570216223593d4ba32d9abac8cd049040ef6534')
  })

  test('round-trips, with a 1,120-byte enc and a ciphertext 16 bytes longer than the plaintext', async () => {
    expect(sealed.enc).toHaveLength(1120)
    expect(sealed.ciphertext).toHaveLength(48)
    expect(await openFromSender({ secretKey: pair.secretKey, info, ...sealed })).toEqual(plaintext)
  })

  test("interoperates with the library's WebCrypto HPKE, in both directions", async () => {
    const kem = new XWing()
    const suite = new CipherSuite({ kem, kdf: new HkdfSha256(), aead: new Aes256Gcm() })
    const buffer = (bytes: Uint8Array) => new Uint8Array(bytes).buffer
    const recipientKey = await kem.deserializePrivateKey(buffer(pair.secretKey))
    const opened = await suite.open(
      { recipientKey, enc: buffer(sealed.enc), info: buffer(info) },
      buffer(sealed.ciphertext),
    )
    expect(new Uint8Array(opened)).toEqual(plaintext)
    const recipientPublicKey = await kem.deserializePublicKey(buffer(pair.publicKey))
    const { enc, ct } = await suite.seal({ recipientPublicKey, info: buffer(info) }, buffer(plaintext))
    const theirs = { enc: new Uint8Array(enc), ciphertext: new Uint8Array(ct) }
    expect(await openFromSender({ secretKey: pair.secretKey, info, ...theirs })).toEqual(plaintext)
  })

  test('sealing is deterministic for given randomness, and never waits for a turn of the event loop', async () => {
    const random: Random = { bytes: (length) => new Uint8Array(length).fill(5) }
    const seal = () => sealToReader({ publicKey: pair.publicKey, info, plaintext, random })
    const first = await seal()
    let turns = 0
    const turn = setImmediate(() => turns++)
    expect(await seal()).toEqual(first)
    expect(await openFromSender({ secretKey: pair.secretKey, info, ...first })).toEqual(plaintext)
    expect(turns).toBe(0)
    clearImmediate(turn)
  })

  test('with the randomness of the system, the library encapsulates only for keys that the runtime refuses', async () => {
    const encap = vi.spyOn(XWing.prototype, 'encap')
    onTestFinished(() => encap.mockRestore())
    const seal = (publicKey: Uint8Array) => sealToReader({ publicKey, info, plaintext, random: systemRandom })
    await seal(pair.publicKey)
    expect(encap).toHaveBeenCalledTimes(0)
    const [lowOrder, unreduced] = [pair.publicKey.slice().fill(0, 1184), pair.publicKey.slice().fill(0xff, 0, 3)]
    await expect(seal(lowOrder)).rejects.toThrow(EncapError)
    await expect(seal(unreduced)).rejects.toThrow(EncapError)
    expect(encap).toHaveBeenCalledTimes(2)
  })

  test('takes views into larger memory, and Buffers', async () => {
    const shift = (bytes: Uint8Array) => Buffer.from(concatBytes(new Uint8Array(5), bytes)).subarray(5)
    const again = await sealToReader({
      publicKey: shift(pair.publicKey),
      info: shift(info),
      plaintext: shift(plaintext),
      random: systemRandom,
    })
    const opened = await openFromSender({
      secretKey: shift(pair.secretKey),
      info: shift(info),
      enc: shift(again.enc),
      ciphertext: shift(again.ciphertext),
    })
    expect(opened).toEqual(plaintext)
  })

  test('any tampering gives ERR_OPEN_FAILED without details', async () => {
    const flip = (bytes: Uint8Array, at: number) => {
      const bad = bytes.slice()
      bad[at]! ^= 1
      return bad
    }
    const good = { secretKey: pair.secretKey, info, ...sealed }
    const stranger = await generateReaderKey(systemRandom)
    for (const bad of [
      { ...good, info: emptyBytes },
      { ...good, secretKey: stranger.secretKey },
      { ...good, ciphertext: flip(sealed.ciphertext, 0) },
      { ...good, ciphertext: flip(sealed.ciphertext, 47) },
      { ...good, ciphertext: emptyBytes },
      { ...good, enc: flip(sealed.enc, 0) },
      { ...good, enc: flip(sealed.enc, 1119) },
      { ...good, enc: sealed.enc.subarray(1) },
      { ...good, enc: concatBytes(sealed.enc.subarray(0, 1088), new Uint8Array(32)) },
    ]) {
      expect(await codeOf(openFromSender(bad))).toBe('ERR_OPEN_FAILED')
    }
    const failure: unknown = await openFromSender({ ...good, info: emptyBytes }).catch((error: unknown) => error)
    expect((failure as Error).cause).toBeUndefined()
  })

  test('two seals to one reader share neither enc nor ciphertext', async () => {
    const again = await sealToReader({ publicKey: pair.publicKey, info, plaintext, random: systemRandom })
    expect(again.enc).not.toEqual(sealed.enc)
    expect(again.ciphertext).not.toEqual(sealed.ciphertext)
  })

  test('keys of another length are RangeErrors', async () => {
    await expect(
      sealToReader({ publicKey: new Uint8Array(1215), info, plaintext, random: systemRandom }),
    ).rejects.toThrow(RangeError)
    await expect(openFromSender({ secretKey: new Uint8Array(31), info, ...sealed })).rejects.toThrow(RangeError)
  })

  test('readerKeyId() is the labelled hash of the public key', () => {
    expect(readerKeyId(pair.publicKey)).toEqual(sha256Of(utf8('cipherlog/v1/reader-key\0'), pair.publicKey))
  })
})
