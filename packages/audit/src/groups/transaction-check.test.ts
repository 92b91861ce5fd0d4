import { encode, toHex } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { commandBundle, leafKinds, signedCommandBundle, verdicts, type LeafRecord } from '@cipherlog/format'
import { decideRequest, signedDecideRequest, transactionId } from '@cipherlog/format/transaction'
import { expect, test } from 'vitest'
import { Remarks } from '../report.ts'
import { TransactionCheck, type GroupEnd, type SeeLeaf } from './transaction-check.ts'

const filled = (length: number, byte: number) => new Uint8Array(length).fill(byte)
const [cluster, client, signature] = [filled(32, 1), filled(16, 2), filled(64, 3)]
const [first, second] = [filled(16, 4), filled(16, 5)]
const deadline = 10_000
const descriptor = { nonce: filled(16, 6), deadline, registry: 7, groups: [first, second] }
const id = transactionId(cluster, client, descriptor)

type Leaf = Pick<LeafRecord, 'kind' | 'verdicts' | 'logTime'> & { signed: Uint8Array }

function decision(verdict: number, logTime = deadline): Leaf {
  const request = { version: 1 as const, cluster, generation: 0, client, transactions: [{ descriptor, commit: true }] }
  const signed = encode(signedDecideRequest, [encode(decideRequest, request), signature])
  return { kind: leafKinds.decide, signed, verdicts: [verdict], logTime }
}

function part(verdict: number): Leaf {
  const head = { namespace: 'bank', op: 'check', keyset: client, keyEpoch: 1, suite: 1, commandId: client }
  const place = { cluster, group: first, generation: 1, registry: 7, client, session: 1, firstSequence: 1 }
  const bundle = encode(commandBundle, { version: 1, ...place, auth: 1, heads: [head], transaction: descriptor })
  const signed = encode(signedCommandBundle, [bundle, signature])
  return { kind: leafKinds.commandBundle, signed, verdicts: [verdict], logTime: deadline }
}

const later = { kind: leafKinds.registry, signed: filled(1, 0), logTime: deadline + 1 }
const [prepared, applied] = [part(verdicts.prepared), part(verdicts.applied)]

interface Scene {
  root?: Leaf[]
  /** The trail of the second group. The first one has applied its part. */
  leaves?: Leaf[]
  /** A restore has cut that trail here. */
  size?: number
  hasEnded?: boolean
  locks?: { id: Uint8Array }[]
}

function audit({ root = [decision(verdicts.applied)], leaves, size, hasEnded = false, locks = [] }: Scene) {
  const check = new TransactionCheck()
  const feed = (see: SeeLeaf, all: Leaf[]) =>
    all.forEach(({ signed, ...record }, index) =>
      see({ index, signed, record: signed, body: undefined }, { ...record, digest: sha256(signed) } as LeafRecord),
    )
  feed(check.ofRoot(), root)
  feed(check.ofGroup(toHex(first)), [prepared, applied])
  if (leaves !== undefined) feed(check.ofGroup(toHex(second), size), leaves)
  const ledger = { hasEnded: false, locks: { all: locks } } as unknown as GroupEnd['ledger']
  const remarks = new Remarks()
  const ends = new Map([first, second].map((group) => [toHex(group), { hasEnded, ledger }]))
  const counts = check.finish(ends, remarks)
  const said = [...remarks.problems, ...remarks.findings].map(({ code, message }) => `${code}: ${message}`)
  return { counts, said, isValid: remarks.problemCount === 0 }
}

test('a commit is complete if all its parts are applied', () => {
  const counts = { committed: 1, whole: 1, unchecked: 0 }
  expect(audit({ leaves: [prepared, later, applied] })).toEqual({ counts, said: [], isValid: true })
})

test.each<[string, Scene]>([
  ['is not provided', {}],
  ['ends before the deadline', { leaves: [] }],
  ['ends while the part holds its locks', { leaves: [prepared, later], locks: [{ id }] }],
])('a commit is unchecked if the trail of a group %s', (_, scene) => {
  const said = [expect.stringMatching(/^transactions not checked: 1 of 1 /)]
  expect(audit(scene)).toEqual({ counts: { committed: 1, whole: 0, unchecked: 1 }, said, isValid: true })
})

test.each<[string, Scene]>([
  ['its client never prepared it', { leaves: [part(verdicts.changed), later] }],
  ['operators quarantined leaf 1', { leaves: [prepared, part(verdicts.quarantined)] }],
  ['the group was restored before it applied', { leaves: [prepared, applied], size: 1, hasEnded: true }],
  ['the group was restored from an older copy', { leaves: [prepared, applied], size: 0, hasEnded: true }],
])('a part is reported as missing if %s', (because, scene) => {
  const said = [expect.stringMatching(`^transaction not whole: .*${toHex(id)}.*${toHex(second)}.*${because}`)]
  expect(audit(scene)).toEqual({ counts: { committed: 1, whole: 0, unchecked: 0 }, said, isValid: true })
})

test('a group that has dropped a committed part makes the trails invalid', () => {
  const said = [expect.stringMatching(/^ERR_AUDIT_TRANSACTION: .*was dropped/)]
  expect(audit({ leaves: [prepared, later] })).toMatchObject({ said, isValid: false })
})

test('a part that is applied without a commit makes the trails invalid once the root log is past the deadline', () => {
  expect(audit({ root: [decision(verdicts.notAfter, deadline + 1)], leaves: [prepared] })).toEqual({
    counts: undefined,
    said: [expect.stringMatching(/^ERR_AUDIT_TRANSACTION: .*did not commit/)],
    isValid: false,
  })
  const said = [expect.stringMatching(/^transactions not checked/)]
  expect(audit({ root: [], leaves: [prepared] })).toEqual({ counts: undefined, said, isValid: true })
})
