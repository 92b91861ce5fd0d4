/**
 * The session with a token. A token closes its sessions when it is removed or restarted (PKCS #11 2.40 §5.6), so after a failed
 * call the session is opened again.
 *
 * Invariant: a PIN that the token has refused as wrong is not tried again, because each attempt brings it closer to locking.
 */
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { CipherlogError, decodeFileText, type Clock } from '@cipherlog/core'
import { answers, session as sessionKind, type Handle, type Pkcs11 } from './pkcs11.ts'
import { callToken, isTokenOutage, tokenOutage, useFile } from './token-errors.ts'
import type { TokenUri } from './token-uri.ts'

/** Calls block the process. After a failure that took longer than this, the token is left alone for ten times as long. */
const slowFailureMs = 250
const wrongPins: readonly unknown[] = [answers.pinIncorrect, answers.pinInvalid, answers.pinLength]

type Environment = Readonly<Record<string, string | undefined>>

export class TokenSession {
  /** `The token NAME`, for messages. */
  readonly name: string
  /** The mechanisms that the token offers. */
  readonly mechanisms: readonly number[]
  readonly #driver: Pkcs11
  readonly #uri: TokenUri
  readonly #env: Environment
  readonly #clock: Pick<Clock, 'monotonic'>
  #handle: Handle | undefined
  #opened = 0
  #refused: { readonly pin: string; readonly error: unknown } | undefined
  #paused: { readonly until: number; readonly error: unknown } | undefined

  constructor(driver: Pkcs11, uri: TokenUri, env: Environment, clock: Pick<Clock, 'monotonic'>) {
    this.name = `The token ${uri.token ?? uri.serial ?? `in slot ${uri['slot-id']}`}`
    this.#driver = driver
    this.#uri = uri
    this.#env = env
    this.#clock = clock
    const modulePath = uri['module-path']
    useFile(`The library ${modulePath} cannot be loaded`, () => driver.load(modulePath))
    callToken(`The library ${modulePath} does not start`, () => driver.C_Initialize(), answers.alreadyInitialized)
    const slot = this.#open()
    this.mechanisms = callToken(`${this.name} does not list its mechanisms`, () => driver.C_GetMechanismList(slot))
  }

  /** To be used inside {@link use}. */
  get handle(): Handle {
    return this.#handle!
  }

  /** Counts the sessions. Handles of keys are valid only while it stays the same. */
  get number(): number {
    return this.#opened
  }

  /** Runs `work` in the session, and once more in a new one if the token fails. */
  use<T>(work: () => T): T {
    const begin = this.#clock.monotonic()
    if (this.#paused !== undefined && begin < this.#paused.until) throw this.#paused.error
    try {
      if (this.#handle !== undefined) {
        try {
          return work()
        } catch (error) {
          if (!isTokenOutage(error)) throw error
          this.#close()
        }
      }
      this.#open()
      return work()
    } catch (error) {
      const tookMs = this.#clock.monotonic() - begin
      if (isTokenOutage(error) && tookMs > slowFailureMs) this.#paused = { until: begin + 11 * tookMs, error }
      throw error
    }
  }

  /** @returns the slot, which may be another one each time that the token is plugged in. */
  #open(): Handle {
    const driver = this.#driver
    const slot = this.#slot()
    const pin = pinOf(this.#uri, this.#env)
    if (pin === this.#refused?.pin) throw this.#refused.error
    const handle = callToken(`${this.name} cannot be opened`, () => driver.C_OpenSession(slot, sessionKind.flags))
    this.#handle = handle
    this.#opened++
    try {
      const login = () => driver.C_Login(handle, sessionKind.user, pin)
      callToken(`${this.name} refuses the PIN`, login, answers.alreadyLoggedIn)
    } catch (error) {
      if (wrongPins.includes(((error as Error).cause as { readonly code?: number }).code))
        this.#refused = { pin, error }
      this.#close()
      throw error
    }
    return slot
  }

  #close(): void {
    const handle = this.#handle!
    this.#handle = undefined
    try {
      this.#driver.C_CloseSession?.(handle)
    } catch {
      // A token that was removed has already closed the session.
    }
  }

  #slot(): Handle {
    const [driver, uri] = [this.#driver, this.#uri]
    const tokens = callToken(`${this.name} cannot be looked for`, () =>
      driver.C_GetSlotList(true).map((slot) => ({ slot, ...driver.C_GetTokenInfo(slot) })),
    )
    const fits = (wanted: string | undefined, text = ''): boolean => wanted === undefined || text.trim() === wanted
    const found = tokens.filter(
      ({ slot, label, serialNumber, model, manufacturerID }) =>
        fits(uri.token, label) &&
        fits(uri.serial, serialNumber) &&
        fits(uri.model, model) &&
        fits(uri.manufacturer, manufacturerID) &&
        fits(uri['slot-id'], slotNumber(slot)),
    )
    if (found.length === 1) return found[0]!.slot
    const names = tokens.map(({ label }) => label.trim()).filter((label) => label !== '')
    const others = `(there is ${names.join(', ') || 'none'})`
    if (found.length === 0) throw tokenOutage(`${this.name} is not there ${others}.`)
    throw new CipherlogError('ERR_TOKEN', `${this.name} is there more than once; add serial=NUMBER ${others}.`)
  }
}

/** Slots are numbers in the order of this machine. */
function slotNumber(slot: Handle): string {
  return String(slot.length === 8 ? slot.readBigUInt64LE() : slot.readUInt32LE())
}

function pinOf({ 'pin-source': source }: TokenUri, env: Environment): string {
  if (source !== undefined) {
    const path = source.startsWith('file:///') ? fileURLToPath(source) : source.replace(/^file:/, '')
    return useFile(`The file ${path} with the PIN cannot be read`, () => pinIn(readFileSync(path)))
  }
  const pin = env['CIPHERLOG_PIN']
  if (pin !== undefined && pin !== '') return pin
  const message = 'The token needs a PIN: set CIPHERLOG_PIN, or add pin-source=file:PATH to the token URI.'
  throw new CipherlogError('ERR_TOKEN', message)
}

/** The first line. A garbled PIN would use up one of the token's attempts, so a file that is no text is refused. */
function pinIn(file: Uint8Array): string {
  const { text } = decodeFileText(file)
  if (text.includes('\0')) throw new Error('has zero bytes, as UTF-16 without a byte order mark has; save it as UTF-8')
  return text.split(/[\r\n]/, 1)[0]!
}
