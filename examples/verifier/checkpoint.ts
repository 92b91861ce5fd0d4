/** Signed notes and inclusion proofs (docs/reference/verification.md "Checkpoints"). */
import type { CosignerSet } from './formats.ts'
import { type Check, checksOf, fromBase64, hex, isSignature, sha256, type Tree } from './primitives.ts'

const check: Check = checksOf('checkpoints')

export interface NoteKey {
  readonly name: string
  /** 1 for a log key, and 4 for a cosigner or a witness. */
  readonly type: 1 | 4
  readonly key: Buffer
}

/** Nothing in a note is proven before {@link verifyCosigned} has returned. */
export interface Note extends Tree {
  readonly origin: string
  readonly text: string
  readonly lines: readonly { readonly name: string; readonly payload: Buffer }[]
}

const keyId = ({ name, type, key }: NoteKey): Buffer => sha256(`${name}\n`, Buffer.of(type), key).subarray(0, 4)
const isKeyName = (name: string): boolean => /^[^\p{White_Space}\p{Cc}+]+$/u.test(name)

function parseDecimal(text: string): number {
  check(/^(0|[1-9]\d*)$/.test(text) && Number.isSafeInteger(Number(text)), 'A number is malformed.')
  return Number(text)
}

export function parseWitness(vkey: string): NoteKey {
  const [, name = '', id, base64 = ''] = /^([^+]+)\+([^+]+)\+(.+)$/.exec(vkey) ?? []
  const typed = fromBase64(base64)
  const witness = { name, type: 4, key: typed.subarray(1) } as const
  check(
    isKeyName(name) && typed.length === 33 && typed[0] === 4 && hex(keyId(witness)) === id,
    'A witness key is malformed.',
  )
  return witness
}

export function parseNote(note: string): Note {
  check(Buffer.byteLength(note) <= 65_536, 'The note is too long.')
  const [origin = '', size = '', root = '', blank, ...rest] = note.split('\n')
  check(blank === '' && rest.pop() === '' && rest.length <= 16, 'The note is malformed.')
  const lines = rest.map((line) => {
    const [, name = '', base64 = ''] = /^— ([^ ]+) (.+)$/.exec(line) ?? []
    const payload = fromBase64(base64)
    check(isKeyName(name) && payload.length > 4, 'A signature line is malformed.')
    return { name, payload }
  })
  const rootHash = fromBase64(root)
  check(rootHash.length === 32, 'The root hash is malformed.')
  return { origin, treeSize: parseDecimal(size), rootHash, text: `${origin}\n${size}\n${root}\n`, lines }
}

export function parseTlogProof(proof: string): { index: number; path: Buffer[]; note: Note } {
  const [start, index, hashes] = /^c2sp\.org\/tlog-proof@v1\nindex (.+)\n((?:.+\n){0,63})\n/.exec(proof) ?? []
  check(start, 'The inclusion proof is malformed.')
  const path = hashes!.split('\n').slice(0, -1).map(fromBase64)
  return { index: parseDecimal(index!), path, note: parseNote(proof.slice(start.length)) }
}

/** Counts the keys that have signed. A wrong signature under one of them refuses the note. */
export function countSigners({ text, lines }: Note, keys: readonly NoteKey[]): number {
  const signers = keys.filter((signer) => {
    const line = lines.find(({ name, payload }) => name === signer.name && keyId(signer).equals(payload.subarray(0, 4)))
    if (line === undefined) return false
    check(line.payload.length === (signer.type === 1 ? 68 : 76), 'A signature has the wrong length.')
    const prefix =
      signer.type === 1 ? '' : `cosignature/v1\ntime ${parseDecimal(String(line.payload.readBigUInt64BE(4)))}\n`
    check(
      isSignature(signer.key, Buffer.from(prefix + text), line.payload.subarray(-64)),
      `The signature of ${signer.name} is wrong.`,
    )
    return true
  })
  return signers.length
}

export function verifyCosigned(note: Note, origin: string, clusterName: string, sets: readonly CosignerSet[]): void {
  check(note.origin === origin, 'The checkpoint is of another log.')
  for (const set of sets) {
    const [logs, cosigners] = signersOf(note, origin, clusterName, set)
    check(logs > 0, 'The checkpoint lacks a log signature.')
    check(cosigners >= set.quorum, 'The checkpoint lacks a quorum.')
  }
}

/** A wrong signature of a member is still refused. */
export function hasQuorum(note: Note, origin: string, clusterName: string, set: CosignerSet): boolean {
  const [logs, cosigners] = signersOf(note, origin, clusterName, set)
  return logs > 0 && cosigners >= set.quorum
}

function signersOf(
  note: Note,
  origin: string,
  clusterName: string,
  { members }: CosignerSet,
): [logs: number, cosigners: number] {
  const logs = members.map(({ logKey }): NoteKey => ({ name: origin, type: 1, key: logKey }))
  const cosigners = members.map(({ peerId, cosignerKey }): NoteKey => ({
    name: `${clusterName}/replica/${hex(peerId)}`,
    type: 4,
    key: cosignerKey,
  }))
  check(new Set(cosigners.map(({ key }) => hex(key))).size === members.length, 'Two cosigners have one key.')
  return [countSigners(note, logs), countSigners(note, cosigners)]
}
