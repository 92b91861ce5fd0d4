/**
 * Checks the records of the state by their keys. A replica accepts a snapshot only if it holds no other records. There
 * is one row for each kind of key in state-keys.ts.
 */
import { decode, DecodeError, encode, equalBytes, readU64, type Codec } from '@cipherlog/core'
import { labelledHash, labels, sha256 } from '@cipherlog/crypto/hash'
import {
  groupEntry,
  keyEnvelope,
  logEntry,
  memberAddress,
  storedCell,
  storedCellNames,
  storedClientSessions,
  storedEnvelope,
  storedErasure,
  storedGenesis,
  storedGroupStart,
  storedKeyEvent,
  storedKeyUse,
  storedKeyUseLogs,
  storedLedger,
  storedQuarantine,
  storedQuota,
  storedSeen,
  storedSession,
  storedValue,
} from '@cipherlog/format'
import { pollTally, storedVoter } from '@cipherlog/format/poll'
import { storedAppendCounter, storedSubjectErasure, storedVersionUse } from '@cipherlog/format/state'
import {
  storedAborted,
  storedDecideAnswer,
  storedDecision,
  storedDecisionChain,
  storedLock,
  storedWantedKeys,
} from '@cipherlog/format/transaction-state'
import { isSubjectRecord } from '../state/envelopes.ts'
import { valueMark } from '../state/value-marks.ts'
import {
  storedCut,
  storedFollowedEvent,
  storedGroup,
  storedLastOrder,
  storedSuccessors,
} from '@cipherlog/format/group-state'

interface RecordKind {
  /** Bytes of a key; undefined if keys differ in length. */
  readonly keyBytes: number | undefined
  /** Describes the fault of a record; undefined if it is valid. @throws DecodeError. */
  problem(key: Uint8Array, value: Uint8Array): string | undefined
}

function kind<T>(
  keyBytes: number | undefined,
  codec: Codec<T>,
  fits: (value: T, key: Uint8Array) => boolean = () => true,
): RecordKind {
  return {
    keyBytes,
    problem: (key, value) =>
      fits(decode(codec, value), key) ? undefined : 'is stored under the key of another record',
  }
}

const kinds: Readonly<Record<string, RecordKind>> = {
  L: kind(1, storedLedger),
  G: kind(1, storedGenesis),
  r: kind(9, storedKeyEvent),
  g: kind(9, storedGroupStart),
  h: kind(17, storedClientSessions, ({ highWaterMark, open }) => open.every((number) => number <= highWaterMark)),
  s: kind(25, storedSession, ({ number }, key) => number === readU64(key, 17)),
  // The id of a rewrap is the hash of what its reader signed, which the state does not keep.
  e: kind(
    33,
    storedEnvelope,
    ({ envelope, madeBy }, key) =>
      madeBy !== undefined ||
      equalBytes(labelledHash(labels.envelopeId, encode(keyEnvelope, envelope)), key.subarray(1)),
  ),
  k: kind(undefined, storedValue),
  m: { keyBytes: undefined, problem: (_key, value) => (equalBytes(value, valueMark) ? undefined : 'is malformed') },
  c: kind(9, storedCell, ({ number }, key) => number === readU64(key, 1)),
  n: kind(undefined, storedCellNames),
  o: kind(undefined, storedAppendCounter),
  p: {
    keyBytes: undefined,
    problem: (key, value) =>
      (key.indexOf(0) === key.length - 1 ? kind(undefined, pollTally) : kind(undefined, storedVoter)).problem(
        key,
        value,
      ),
  },
  t: kind(9, storedSeen),
  u: kind(undefined, storedQuarantine, ({ kept }, key) => key.length === (kept === undefined ? 41 : 9)),
  a: kind(17, memberAddress, ({ peerId }, key) => equalBytes(peerId, key.subarray(1))),
  q: kind(17, storedQuota, ({ client }, key) => equalBytes(client, key.subarray(1))),
  v: kind(25, storedVersionUse),
  z: kind(undefined, storedErasure),
  Z: kind(1, storedErasure),
  Y: kind(undefined, storedSubjectErasure),
  y: {
    keyBytes: undefined,
    problem: (key, value) => (isSubjectRecord(key, value) ? undefined : 'is malformed'),
  },
  i: kind(undefined, storedKeyUse),
  I: kind(1, storedKeyUseLogs),
  // Only in clusters with many logs.
  B: kind(1, storedCut),
  d: kind(9, groupEntry, ({ number }, key) => number === readU64(key, 1)),
  O: kind(1, storedLastOrder),
  E: kind(1, storedSuccessors),
  M: kind(1, storedGroup),
  R: kind(9, storedFollowedEvent),
  H: kind(33, storedClientSessions, ({ highWaterMark, open }) => open.every((number) => number <= highWaterMark)),
  S: kind(41, storedSession, ({ number }, key) => number === readU64(key, 33)),
  b: kind(33, logEntry, ([signed], key) => equalBytes(sha256(signed), key.subarray(1))),
  l: kind(33, storedLock),
  A: kind(17, storedAborted),
  W: kind(1, storedWantedKeys),
  w: kind(33, storedDecideAnswer),
  x: kind(17, storedDecision),
  X: kind(1, storedDecisionChain),
}

/** The letters of all kinds, in order of key. */
export const stateLetters: readonly string[] = Object.keys(kinds).sort()

/** Says what is wrong with a record by itself; undefined if it is valid. */
export function recordProblem(key: Uint8Array, value: Uint8Array): string | undefined {
  const known = kinds[String.fromCharCode(key[0]!)]
  if (known === undefined) return 'is of an unknown kind'
  if (known.keyBytes !== undefined && key.length !== known.keyBytes) return 'has a key of another length'
  try {
    return known.problem(key, value)
  } catch (error) {
    if (error instanceof DecodeError) return error.message
    throw error
  }
}
