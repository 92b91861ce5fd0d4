/** The parsers that this project wrote, each with valid input and with long inputs that are hard for it. A test and a bench share them. */
import {
  EnvelopeReader,
  readProposeRequest,
  readProposeResponse,
  readValuesRequest,
  readValuesResponse,
  writeProposeRequest,
  writeValuesRequest,
} from '@cipherlog/api'
import { concatBytes, encode, toBase64, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { clientSecret } from '@cipherlog/format/client-secret'
import { circuitFile, decodeCircuitFile, storedCircuitFile } from '@cipherlog/format/own-circuit'
import { envelope, envelopeOf, type Fields } from '../../packages/api/src/envelopes.ts'
import { parseExactJson } from '../../packages/common/src/exact-json.ts'
import { decodeSecret } from '../../packages/client/src/keys/client-secret.ts'
import { plainPolicy as trustPolicy } from '../conformance/formats/operator-samples.ts'

export interface Parser {
  readonly parse: (input: Uint8Array) => unknown
  /** Matches the code of each error that it may throw. */
  readonly errors: RegExp
  readonly valid: Uint8Array
  /** Each makes an input of about this many bytes, up to 8 MB. */
  readonly long: Readonly<Record<string, (bytes: number) => Uint8Array>>
}

const textOf = (input: Uint8Array): string => new TextDecoder().decode(input)
const filled = (bytes: number, ...pattern: number[]): Uint8Array =>
  new Uint8Array(Buffer.alloc(bytes, Buffer.from(pattern)))
const repeated = (before: string, part: string, after: string) => (bytes: number) =>
  utf8(before + part.repeat(bytes / part.length) + after)
const message = (fields: Fields): Uint8Array => envelopeOf(fields).subarray(5)

function protobuf(parse: Parser['parse'], valid: Uint8Array, long: Parser['long'] = {}): Parser {
  const any = {
    'unknown fields': (bytes: number) => filled(bytes, 0x78, 0x01),
    'nested groups': (bytes: number) => filled(bytes, 0x7b),
    'an endless number': (bytes: number) => concatBytes(Uint8Array.of(0x78), filled(bytes, 0xff)),
  }
  return { parse, errors: /^ERR_DECODE_ENVELOPE$/, valid, long: { ...any, ...long } }
}

function readInPieces(input: Uint8Array): number {
  const reader = new EnvelopeReader(10_000_000)
  let messages = 0
  for (let at = 0; at < input.length; at += 3) messages += [...reader.read(input.subarray(at, at + 3))].length
  return messages
}

const circuitWith = (provingKey: Uint8Array): Uint8Array =>
  encode(circuitFile, {
    version: 1,
    id: 'stock',
    fields: [{ name: 'count', bits: 32 }],
    source: 'template Rule() {}',
    r1cs: filled(8, 1),
    witnessProgram: filled(8, 2),
    provingKey,
    verificationKey: filled(384, 3),
  })

const secretWith = (certificateBytes: number): Uint8Array =>
  encode(clientSecret, {
    version: 1,
    endpoints: ['https://node.example:7443'],
    trustPolicy,
    keys: [],
    ca: Array.from({ length: 8 }, () => 'c'.repeat(1 + certificateBytes / 8)),
  })

const secretLine = (contents: Uint8Array): string => `cipherlog-secret:${toBase64(contents)}`
const withChecksum = (contents: Uint8Array): Uint8Array => encode(storedCircuitFile, [contents, sha256(contents)])
const nestedArrays = (bytes: number): Uint8Array => filled(bytes, 0x81)
const [key, ciphertext] = [filled(33, 7), filled(80, 9)]

export const parsers: Readonly<Record<string, Parser>> = {
  JSON: {
    parse: (input) => parseExactJson(textOf(input)),
    errors: /^ERR_USAGE$/,
    valid: utf8('{"id":9007199254740993,"total":-12.50e1,"tags":["a\\u00e9\\n",null,true],"inner":{"":0.1}}'),
    long: {
      'zeros in a fraction': repeated('1.', '0', '1'),
      'a long exponent': repeated('1e', '0', '1'),
      'a long integer': repeated('', '9', ''),
      'large integers': repeated('[', '9007199254740993,', '0]'),
      escapes: repeated('"', '\\"', '"'),
      'empty objects': repeated('[', '{},', '0]'),
      'lines before an error': repeated('[', '\n', '1e999]'),
      'nested arrays': (bytes) => utf8(`${'['.repeat(bytes / 2)}9007199254740993${']'.repeat(bytes / 2)}`),
      'many names': (bytes) => utf8(`{${Array.from({ length: bytes / 12 }, (_, i) => `"n${1e6 + i}":0`).join()}}`),
    },
  },
  'a stream in pieces of three bytes': {
    parse: readInPieces,
    errors: /^ERR_DECODE_ENVELOPE$/,
    valid: concatBytes(envelope(0, key), envelope(2, utf8('{}'))),
    long: { 'one message': (bytes) => envelope(0, filled(bytes, 1)), 'empty messages': (bytes) => filled(bytes, 0) },
  },
  'a proposal': protobuf(
    readProposeRequest,
    writeProposeRequest({ tag: 1n, kind: 3, signed: key, body: ciphertext, receipt: true }).subarray(5),
  ),
  'the answer to a proposal': protobuf(readProposeResponse, message([1, [key, 1]])),
  'a request for values': protobuf(
    readValuesRequest,
    writeValuesRequest(1n, {
      query: { namespace: 'orders', keys: [key], linearizable: true, knownLeaves: [1, 300] },
    }).subarray(5),
    { 'empty keys': (bytes) => message([1, filled(bytes, 0x12, 0)]) },
  ),
  'an answer with values': protobuf(
    readValuesResponse,
    message([1, [[utf8('note'), [0, 5, key, key], [0, 1, ciphertext]], 1, 6]]),
    {
      'empty leaves': (bytes) => message([1, [filled(bytes, 0x12, 0)]]),
    },
  ),
  'a circuit file': {
    parse: decodeCircuitFile,
    errors: /^ERR_CIRCUIT_FILE$/,
    valid: withChecksum(circuitWith(key)),
    long: { 'a large key': (bytes) => withChecksum(circuitWith(filled(bytes, 1))) },
  },
  'a circuit file with a correct checksum': {
    parse: (contents) => decodeCircuitFile(contents.length === 0 ? contents : withChecksum(contents)),
    errors: /^ERR_CIRCUIT_FILE$/,
    valid: circuitWith(key),
    long: { 'nested arrays': nestedArrays },
  },
  'a client secret': {
    parse: (input) => decodeSecret(textOf(input)),
    errors: /^ERR_SECRET$/,
    valid: utf8(secretLine(secretWith(0))),
    long: { padding: repeated('cipherlog-secret:', '=', 'A'), spaces: repeated('cipherlog-secret:', ' ', 'A') },
  },
  'a client secret in correct base64': {
    parse: (contents) => decodeSecret(secretLine(contents)),
    errors: /^ERR_SECRET$/,
    valid: secretWith(0),
    long: { 'large certificates': secretWith, 'nested arrays': nestedArrays },
  },
}

/** @returns `value`, or the code of the error. @throws any error that the parser may not throw. */
export function outcomeOf({ parse, errors }: Parser, input: Uint8Array): string {
  try {
    parse(input)
    return 'value'
  } catch (error) {
    const { code = '' } = error as { code?: string }
    if (errors.test(code)) return code
    throw error
  }
}
