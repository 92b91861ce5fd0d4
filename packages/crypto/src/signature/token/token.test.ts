import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { systemRandom, utf8 } from '@cipherlog/core'
import { agreeWithReaders, generateElgamalKey } from '../../seal/index.ts'
import { labels } from '../../hash/index.ts'
import { publicKeyOf, seedOf, sign, signLabelled, verify, verifyLabelled } from '../index.ts'
import { memoryTokens } from '@cipherlog/testkit/memory-tokens'
import type { Pkcs11 } from './pkcs11.ts'
import { isTokenOutage } from './token-errors.ts'
import { parseTokenUri } from './token-uri.ts'
import { isSealedToToken, Token } from './token.ts'

const createDriver = memoryTokens([
  { label: 'vault', pin: '1234' },
  { label: 'tpm', pin: '99', ed25519: false },
  { label: 'twin', pin: '1' },
  { label: 'twin', pin: '2' },
])
const open = (uri: string, pin = '1234') => new Token(parseTokenUri(uri), { createDriver, env: { CIPHERLOG_PIN: pin } })
const vault = 'pkcs11:token=vault?module-path=/memory.so'
const message = utf8('a message')

describe('a key in a token', () => {
  it('can sign in place of a seed, also after a restart, and never leaves the token', () => {
    const key = open(vault).newSigningKey()
    const publicKey = publicKeyOf(key)
    expect(verify(publicKey, message, sign(key, message))).toBe(true)
    expect(verifyLabelled(publicKey, labels.bundle, message, signLabelled(key, labels.bundle, message))).toBe(true)
    const others = open(vault).newSigningKey()
    expect(publicKeyOf(others)).not.toEqual(publicKey)
    expect(sign(new Uint8Array(key), message), 'by a copy of its reference').toEqual(sign(key, message))
    expect(() => seedOf(key, 'TLS')).toThrow('TLS needs a key that is in a file')
  })

  it('is never mistaken for a seed when its token is closed', () => {
    const key = open(vault).newSigningKey()
    const unknown = new Uint8Array(key)
    unknown[31]! ^= 1
    for (const use of [() => sign(unknown, message), () => publicKeyOf(unknown)]) {
      expect(use).toThrow(expect.objectContaining({ code: 'ERR_TOKEN' }))
    }
  })

  it('seals cell names with a secret that is available only with the token', () => {
    const [key, other] = [open(vault).newSigningKey(), open(vault).newSigningKey()]
    const readers = generateElgamalKey(systemRandom).publicKey
    const agreement = agreeWithReaders(readers, key)
    expect(agreeWithReaders(readers, new Uint8Array(key))).toEqual(agreement)
    expect(agreeWithReaders(readers, other).shared).not.toEqual(agreement.shared)
    const unknown = key.with(31, key[31]! ^ 1)
    expect(() => agreeWithReaders(readers, unknown)).toThrow(expect.objectContaining({ code: 'ERR_TOKEN' }))
  })
})

describe('a token that fails', () => {
  /** `answers` replaces calls of the driver until they are deleted from it. */
  function failing() {
    const driver = memoryTokens([{ label: 'vault', pin: '1234' }])()
    const [answers, calls]: [Partial<Pkcs11>, string[]] = [{}, []]
    const env = { CIPHERLOG_PIN: '1234' }
    const clock = { ms: 0, monotonic: () => clock.ms }
    const changed = new Proxy(driver, {
      get(_, name: keyof Pkcs11) {
        calls.push(name)
        return answers[name] ?? driver[name]?.bind(driver)
      },
    })
    const key = new Token(parseTokenUri(vault), { createDriver: () => changed, env, clock }).newSigningKey()
    const signs = (): boolean => verify(publicKeyOf(key), message, sign(key, message))
    return { driver, answers, calls, env, clock, signs }
  }
  const refuse = (code: number) => (): never => {
    throw Object.assign(new Error(`code ${code}`), { code })
  }
  const thrownBy = (call: () => unknown): unknown => {
    try {
      return call()
    } catch (error) {
      return error
    }
  }

  it('recovers and signs after it has closed the session', () => {
    const { driver, answers, signs } = failing()
    answers.C_SignInit = refuse(0xb3)
    answers.C_OpenSession = (slot, flags) => {
      delete answers.C_SignInit
      return driver.C_OpenSession(slot, flags)
    }
    expect(signs()).toBe(true)
  })

  it.each<[string, Partial<Pkcs11>]>([
    ['is removed', { C_SignInit: refuse(0x32), C_GetSlotList: () => [] }],
    ['does not describe itself', { C_SignInit: refuse(0x32), C_GetTokenInfo: refuse(0x30) }],
    ['signs wrongly', { C_Sign: () => Buffer.alloc(64, 1) }],
    ['gives half a signature', { C_Sign: () => Buffer.alloc(32) }],
    ['shows no keys', { C_SignInit: refuse(0x60), C_FindObjects: () => [] }],
  ])('has an outage while it %s, and signs again afterwards', (_, faults) => {
    const { answers, signs } = failing()
    Object.assign(answers, faults)
    expect(isTokenOutage(thrownBy(signs))).toBe(true)
    for (const name of Object.keys(faults)) Reflect.deleteProperty(answers, name)
    expect(signs()).toBe(true)
  })

  it('is not retried with a wrong PIN', () => {
    const { answers, calls, env, signs } = failing()
    answers.C_SignInit = refuse(0xb3)
    env.CIPHERLOG_PIN = 'outdated'
    calls.length = 0
    for (let i = 0; i < 3; i++) expect(signs).toThrow('refuses the PIN')
    expect([isTokenOutage(thrownBy(signs)), calls.filter((name) => name === 'C_Login').length]).toEqual([false, 1])
    delete answers.C_SignInit
    env.CIPHERLOG_PIN = '1234'
    expect(signs()).toBe(true)
  })

  it('is not called for a while after a failure that blocked the process', () => {
    const { answers, clock, signs } = failing()
    answers.C_SignInit = () => {
      clock.ms += 1000
      refuse(0x30)()
    }
    expect(signs).toThrow('does not sign')
    delete answers.C_SignInit
    clock.ms += 19_999
    expect(signs).toThrow('does not sign')
    clock.ms++
    expect(signs()).toBe(true)
  })
})

describe('a file that is sealed to a token', () => {
  it('opens only with that token, even if the token lacks Ed25519', () => {
    const tpm = 'pkcs11:token=tpm?module-path=/memory.so'
    const sealed = open(tpm, '99').seal(message)
    expect([isSealedToToken(sealed), isSealedToToken(message)]).toEqual([true, false])
    expect(open(tpm, '99').open(sealed)).toEqual(message)
    expect(() => open(vault).open(sealed)).toThrow('does not have the key that this file is sealed to')
    expect(() => open(tpm, '99').newSigningKey()).toThrow('has no Ed25519 keys')
    for (const at of [60, sealed.length - 1]) {
      expect(() => open(tpm, '99').open(sealed.with(at, sealed[at]! ^ 1)), `byte ${at}`).toThrow()
    }
  })
})

describe('the configuration line for a token', () => {
  it.each([
    ['/usr/lib/softhsm/libsofthsm2.so', 'is not a PKCS #11 URI'],
    ['pkcs11:token=vault', 'lacks module-path'],
    ['pkcs11:?module-path=/memory.so', 'names no token'],
    ['pkcs11:tokn=vault?module-path=/memory.so', 'unknown part "tokn"'],
    ['pkcs11:token=vault;token=b?module-path=/memory.so', 'needs token once'],
    ['pkcs11:token=%zz?module-path=/memory.so', 'a broken % in token'],
    ['pkcs11:token=vault?module-path=/memory.so&pin-value=1234', 'put it into a file'],
    ['pkcs11:token=vault?module-path=/nowhere.so', '/nowhere.so cannot be loaded'],
    ['pkcs11:token=other?module-path=/memory.so', 'other is not there (there is vault, tpm, twin, twin)'],
    ['pkcs11:token=twin?module-path=/memory.so', 'more than once; add serial=NUMBER'],
    ['pkcs11:token=vault?module-path=/memory.so&pin-source=file:/no/pin', '/no/pin with the PIN cannot be read'],
  ])('%s: %s', (uri, problem) => {
    expect(() => open(uri)).toThrow(
      expect.objectContaining({ code: 'ERR_TOKEN', message: expect.stringContaining(problem) }),
    )
  })

  it('accepts the form that p11tool prints', () => {
    const printed = 'pkcs11:model=In%20memory;manufacturer=Cipherlog;serial=0;token=vault?module-path=/memory.so'
    expect(open(printed).hasEd25519).toBe(true)
    expect(() => open(printed.replace('In%20memory', 'Other'))).toThrow('is not there')
  })

  it('takes the PIN from a file or the environment, and says if it is wrong or missing', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'cipherlog-pin-'))
    try {
      const uri = `${vault}&pin-source=file:${encodeURI(join(folder, 'the pin'))}`
      const [marked, utf16] = [Buffer.from('\ufeff1234\r\n'), Buffer.from('\ufeff1234\r\n', 'utf16le')]
      for (const bytes of [Buffer.from('1234\n'), marked, utf16, Buffer.from(utf16).swap16()]) {
        await writeFile(join(folder, 'the pin'), bytes)
        expect(open(uri, 'not this one').hasEd25519).toBe(true)
      }
      // The token would call these PINs wrong, and count an attempt.
      for (const bytes of [Buffer.from('1234\n', 'utf16le'), Buffer.from('1234é\n', 'latin1')]) {
        await writeFile(join(folder, 'the pin'), bytes)
        expect(() => open(uri)).toThrow(/with the PIN cannot be read .*save it as UTF-8/)
      }
    } finally {
      await rm(folder, { recursive: true })
    }
    expect(() => open(vault, '4321')).toThrow('refuses the PIN: it is wrong')
    expect(() => open(vault, '')).toThrow('set CIPHERLOG_PIN')
    expect(open('pkcs11:token=twin;serial=3?module-path=/memory.so', '2').hasEd25519).toBe(true)
  })
})
