import { bytes, concatBytes, encode, text, tuple, utf8 } from '@cipherlog/core'
import { describe, expect, test } from 'vitest'
import { hmacSha256, sha256 } from '../hash/index.ts'
import { publicKeyOf, sign, useExternalKey } from '../signature/index.ts'
import { blindIdempotencyKey, contentSecretOf, privateContentHash } from './index.ts'

const keyInput = tuple(bytes(32), text(128), text(1024))
const contentInput = tuple(bytes(32), text(128), bytes(32), text(32), bytes(0, 512), bytes(32))

const input = {
  nameKey: new Uint8Array(32).fill(7),
  cluster: new Uint8Array(32).fill(4),
  namespace: 'usage',
  idempotencyKey: 'evt-ÅÄÖ-17',
  op: 'append',
  key: undefined,
  content: utf8('12 units'),
}

describe('blindIdempotencyKey()', () => {
  test('is HMAC(nameKey, label ‖ 00 ‖ the CBOR that docs/reference/formats shows)', () => {
    const { nameKey, cluster, content } = input
    const mac = (label: string, cbor: Uint8Array) => hmacSha256(nameKey, concatBytes(utf8(`${label}\0`), cbor))
    const key = mac('cipherlog/v1/idempotency-key', encode(keyInput, [cluster, 'usage', 'evt-ÅÄÖ-17']))
    const of = encode(contentInput, [cluster, 'usage', key, 'append', new Uint8Array(0), sha256(content)])
    expect(blindIdempotencyKey(input)).toEqual({ key, content: mac('cipherlog/v1/idempotent-content', of) })
  })

  test('the blinded key depends only on name key, cluster, namespace and text, and the content digest on every input', () => {
    const { key, content } = blindIdempotencyKey(input)
    for (const change of [{ op: 'put' }, { key: new Uint8Array(33) }, { content: utf8('13 units') }]) {
      const other = blindIdempotencyKey({ ...input, ...change })
      expect(other.key).toEqual(key)
      expect(other.content).not.toEqual(content)
    }
    const changes = [
      { nameKey: new Uint8Array(32) },
      { cluster: new Uint8Array(32) },
      { namespace: 'usag', idempotencyKey: 'eevt-ÅÄÖ-17' },
      { idempotencyKey: 'evt-ÅÄÖ-18' },
    ]
    for (const change of changes) {
      const other = blindIdempotencyKey({ ...input, ...change })
      expect(other.key).not.toEqual(key)
      expect(other.content).not.toEqual(content)
    }
  })

  test('a name key of another length is a RangeError', () => {
    expect(() => blindIdempotencyKey({ ...input, nameKey: new Uint8Array(16) })).toThrow(RangeError)
  })
})

describe('privateContentHash()', () => {
  const seed = new Uint8Array(32).fill(9)
  const labelled = (label: string, bytes: Uint8Array) => concatBytes(utf8(`cipherlog/v1/${label}\0`), bytes)
  const ofCluster = encode(tuple(bytes(32)), [input.cluster])

  test('is keyed by a secret that is derived from the signing key', () => {
    const secret = hmacSha256(seed, labelled('content-secret', ofCluster))
    expect(contentSecretOf(seed, input.cluster)).toEqual(secret)
    const { content } = blindIdempotencyKey(input)
    const cbor = encode(tuple(text(1024), bytes(32)), ['job 4', content])
    expect(privateContentHash(secret, 'job 4', content)).toEqual(hmacSha256(secret, labelled('private-content', cbor)))
  })

  test('derives the secret of a token key from a signature, because the key reference is public', () => {
    const reference = useExternalKey({ publicKey: publicKeyOf(seed), sign: (message) => sign(seed, message) })
    const signature = sign(seed, labelled('content-secret', sha256(ofCluster)))
    expect(contentSecretOf(reference, input.cluster)).toEqual(sha256(signature))
  })
})
