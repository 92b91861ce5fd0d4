/**
 * Fuzzes a build of native/seal-values.c against its twin in TypeScript: `fuzz-values.ts ADDON SEED ROUNDS`. fuzz.test.ts
 * builds the addon with sanitizers, and runs this program. It fails at the first difference, and otherwise prints its counts.
 *
 * Invariant: each array that the addon gets is an allocation of exactly its length, so that the sanitizer finds an access
 * one byte outside it.
 */
import assert from 'node:assert/strict'
import { createCipheriv, createHmac, hash } from 'node:crypto'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import type { Native } from '../../../../packages/crypto/src/seal/native.ts'
import { padme } from '../../../../packages/crypto/src/seal/padme.ts'
import {
  contentAt,
  openValueInJavaScript,
  sealedBytes,
  sealValuesInJavaScript,
} from '../../../../packages/crypto/src/seal/value.ts'

/** How many calls had each outcome. */
export type Counts = Record<'sealed' | 'notSealed' | 'opened' | 'notOpened' | 'malformed' | 'macs', number>

type Sealing = Parameters<Native['sealValues']>
type Opening = Parameters<Native['openValue']>

const [addonFile, seed, rounds] = process.argv.slice(2)
const loaded = { exports: {} }
process.dlopen(loaded, addonFile!)
const addon = loaded.exports as Native

const counts: Counts = { sealed: 0, notSealed: 0, opened: 0, notOpened: 0, malformed: 0, macs: 0 }
const stream = createCipheriv('aes-256-ctr', hash('sha256', seed!, 'buffer'), new Uint8Array(16))

const draw = (length: number): Uint8Array => new Uint8Array(stream.update(new Uint8Array(length)))
const below = (bound: number): number => Buffer.from(draw(6)).readUIntBE(0, 6) % bound
const oneOf = <T>(...choices: readonly T[]): T => choices[below(choices.length)]!
const isSame = (a: NodeJS.ArrayBufferView, b: NodeJS.ArrayBufferView): boolean =>
  Buffer.from(a.buffer, a.byteOffset, a.byteLength).equals(new Uint8Array(b.buffer, b.byteOffset, b.byteLength))

/** Mostly a length around the blocks of the hashes and of AES, or at a step of the padding. */
function drawLength(): number {
  const any = below(2 ** oneOf(4, 8, 8, 12, 12, below(50) === 0 ? 21 : 16))
  return Math.max(0, oneOf(any, 16 * below(17), padme(any + 4) - 4) + oneOf(-1, 0, 0, 1))
}

/** A copy with another length, which is often near the right one. */
function resized(array: Uint8Array): Uint8Array {
  const change = oneOf(-1, -1, 1, 1, -16, -32, 32, -array.length, below(100) - 50)
  const copy = draw(Math.max(0, array.length + change))
  copy.set(array.subarray(0, copy.length))
  return copy
}

/** The arguments for up to 256 values. The last one often ends where the body ends. */
function drawBundle(): Sealing {
  const count = below(100) === 0 ? 256 : below(5)
  const [keys, places] = [draw(32 * count), new Uint32Array(4 * count)]
  let [contextEnd, end] = [0, 0]
  for (let i = 0; i < count; i++) {
    // The C code keeps its MACs while the key stays the same, so neighbours have equal keys, or differ in one bit.
    if (i > 0 && below(4) > 0) {
      keys.copyWithin(32 * i, 32 * i - 32, 32 * i)
      if (below(2) === 0) keys[32 * i + oneOf(0, 31, below(32))]! ^= 1 << below(8)
    }
    const [at, contentBytes, format] = [end + oneOf(0, below(70)), drawLength(), oneOf(1, 2)]
    contextEnd += oneOf(0, below(300))
    places.set([contextEnd, at, contentBytes, format], 4 * i)
    end = at + sealedBytes(contentBytes, format === 2 ? 2 : undefined)
  }
  return [keys, draw(32 * count), draw(contextEnd), places, draw(end + oneOf(0, 0, below(9))), draw(32 * count)]
}

/** Changes the length of one array, or one number of `places`. The result may still be valid, with values that overlap. */
function damaged(bundle: Sealing): Sealing {
  const copy = bundle.map((array) => array.slice()) as Sealing
  const places = copy[3]
  const at = oneOf(0, 1, 2, 3, 3, 3, 4, 4, 5)
  if (at !== 3) copy[at] = resized(copy[at] as Uint8Array) as Uint8Array & Uint32Array
  else if (places.length === 0 || below(8) === 0) copy[3] = Uint32Array.from([...places, 0].slice(oneOf(0, 2)))
  else {
    const i = below(places.length)
    const extreme = oneOf(0, 2 ** 30, 2 ** 31, 2 ** 32) - below(100) + oneOf(0, 50)
    places[i] = oneOf(places[i]! - 1, places[i]! + 1, below(copy[4].length + 1), extreme, below(2 ** 32))
  }
  return copy
}

/** Calls `call` with copies. @returns its result or its refusal, and the arrays as it has left them. */
function outcomeOf<Arrays extends Sealing | Opening>(call: (...arrays: Arrays) => unknown, given: Arrays) {
  const arrays = given.map((array) => array.slice()) as Arrays
  try {
    return { result: call(...arrays), arrays }
  } catch (error) {
    if (!(error instanceof RangeError)) throw error
    return { result: `refused: ${error.message}`, arrays }
  }
}

/** Both functions must give the same result, and leave the same bytes in every array, also after a refusal. */
function compare<Arrays extends Sealing | Opening>(
  inC: (...arrays: Arrays) => unknown,
  twin: (...arrays: Arrays) => unknown,
  given: Arrays,
) {
  const [fast, slow] = [outcomeOf(inC, given), outcomeOf(twin, given)]
  const call = `${inC.name}() differs from its twin, with arrays of ${given.map(({ length }) => length).join(', ')}`
  assert.equal(fast.result, slow.result, `${call}: ${String(fast.result)}, not ${String(slow.result)}`)
  fast.arrays.forEach((array, i) => assert.ok(isSame(array, slow.arrays[i]!), `${call}: in argument ${i}`))
  return fast
}

/** Opens one value of a sealed bundle: as it is, with a flipped bit, and with an array of another length. */
function fuzzOpening([keys, , contexts, places, body]: Sealing, i: number): void {
  const [contextEnd, at, contentBytes, format] = places.subarray(4 * i)
  const intact: Opening = [
    keys.slice(32 * i, 32 * i + 32),
    labelledHash(labels.context, contexts.subarray(places[4 * i - 4] ?? 0, contextEnd)),
    body.slice(at, at! + sealedBytes(contentBytes!, format === 2 ? 2 : undefined)),
    draw(padme(4 + contentBytes!)),
  ]
  const open = (opening: Opening) => compare(addon.openValue, openValueInJavaScript, opening).result
  assert.equal(open(intact), true, 'an intact value does not open')
  counts.opened++

  const flipped = intact.map((array) => array.slice()) as Opening
  const target = flipped[oneOf(0, 1, 2, 2, 2)]!
  // Most bytes of a long value are content, so its salt, its tag and its commitment are aimed at.
  const byte = oneOf(below(target.length), below(contentAt), target.length - 1 - below(48), target.length - 1)
  target[(byte + target.length) % target.length]! ^= 1 << below(8)
  assert.equal(open(flipped), false, 'a value opens with a flipped bit')
  counts.notOpened++

  const other = [...intact] as Opening
  const changed = below(4)
  other[changed] = resized(other[changed]!)
  // The length of the text follows from that of the sealed value, as in `withOpenedValue`.
  if (changed === 2 && below(2) === 0) other[3] = draw(Math.max(0, other[2].length - oneOf(48, 80)))
  const [key, context, sealed, text] = other
  if (
    key.length === 32 &&
    context.length === 32 &&
    text.length >= 4 &&
    [48, 80].includes(sealed.length - text.length)
  ) {
    counts[open(other) === true ? 'opened' : 'notOpened']++
  } else expectRefusal(addon.openValue, other) // The twin leaves these checks to its caller.
}

function fuzzMac(): void {
  const [key, message, out] = [draw(32), draw(drawLength()), draw(32 + oneOf(0, below(40)))]
  const expected = Buffer.concat([out.subarray(0, -32), createHmac('sha256', key).update(message).digest()])
  addon.hmacSha256(key, message, out)
  assert.ok(isSame(out, expected), `hmacSha256() differs from OpenSSL, for a message of ${message.length} bytes`)
  counts.macs++
  expectRefusal(addon.hmacSha256, [draw(oneOf(0, 31, 33, 64)), message, out])
  expectRefusal(addon.hmacSha256, [key, message, draw(oneOf(31, below(32)))])
}

/** Gives one function too few or too many arguments, or one of another type. */
function fuzzTypes(bundle: Sealing): void {
  const [call, valid] = oneOf<[(...given: never[]) => unknown, unknown[]]>(
    [addon.sealValues, bundle],
    [addon.openValue, [draw(32), draw(32), draw(52), draw(4)]],
    [addon.hmacSha256, [draw(32), draw(5), draw(32)]],
  )
  const strange = oneOf<unknown>(undefined, 32, 'text', [], new ArrayBuffer(32), new Uint16Array(32), new Int8Array(32))
  const at = below(valid.length)
  expectRefusal(call, oneOf(valid.with(at, strange), valid.slice(0, at), [...valid, draw(32)]))
}

function expectRefusal(call: (...given: never[]) => unknown, given: readonly unknown[]): void {
  assert.throws(() => call(...(given as never[])), { message: new RegExp(`^${call.name} takes `) })
  counts.malformed++
}

for (let round = 0; round < Number(rounds); round++) {
  const bundle = drawBundle()
  const { result, arrays } = compare(addon.sealValues, sealValuesInJavaScript, bundle)
  assert.equal(result, undefined, 'a valid bundle is refused')
  counts.sealed++
  if (bundle[3].length > 0) fuzzOpening(arrays, below(bundle[3].length / 4))
  const afterDamage = compare(addon.sealValues, sealValuesInJavaScript, damaged(bundle))
  counts[afterDamage.result === undefined ? 'sealed' : 'notSealed']++
  fuzzMac()
  fuzzTypes(bundle)
}
console.log(JSON.stringify(counts))
