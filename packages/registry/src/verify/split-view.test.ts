import { errorCode } from '@cipherlog/core'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import { formatVersion, group0, type TrustPolicy } from '@cipherlog/format'
import { assembleNote, signCheckpoint } from '@cipherlog/merkle/tree'
import { ed25519KeyType, formatCheckpoint, formatVkey, type VerifierKey } from '@cipherlog/merkle/verify'
import { expect, test } from 'vitest'
import { formatSplitView, verifySplitView } from './split-view.ts'

const origin = 'log.example'
function signer(seed: number) {
  const secretKey = new Uint8Array(32).fill(seed)
  const key: VerifierKey = { name: origin, type: ed25519KeyType, publicKey: publicKeyOf(secretKey) }
  return { name: origin, secretKey, key, vkey: formatVkey(key) }
}
const [log, forger] = [signer(1), signer(2)]

/** A checkpoint of 4 leaves whose root is all `root`. */
function view(root: number, ...signers: readonly ReturnType<typeof signer>[]) {
  const text = formatCheckpoint({ origin, size: 4, rootHash: new Uint8Array(32).fill(root) })
  const lines = signers.map((each) => signCheckpoint(text, each))
  return { checkpoint: assembleNote(text, lines) }
}

test('evidence accuses only keys that have signed both checkpoints', () => {
  const logKeys = [log.vkey, forger.vkey]
  const check = (first: ReturnType<typeof view>, second: ReturnType<typeof view>) =>
    verifySplitView(formatSplitView({ views: [first, second], logKeys })).logKeys
  expect(check(view(1, log), view(2, log))).toEqual([log.vkey])
  expect(check(view(1, log, forger), view(2, forger))).toEqual([forger.vkey])
  let code: string | undefined
  try {
    check(view(1, log), view(2, forger))
  } catch (error) {
    code = errorCode(error)
  }
  expect(code).toBe('ERR_VERIFY_EVIDENCE')
})

test('a log that signs each checkpoint with a different key is detected by verifiers that know both keys', () => {
  const file = formatSplitView({ views: [view(1, log), view(2, forger)] })
  expect(verifySplitView(file, { logKeys: [log.key, forger.key] }).origin).toBe(origin)
})

test('a trust policy refuses evidence that only the keys in the file have signed', () => {
  const file = formatSplitView({ views: [view(1, forger), view(2, forger)], logKeys: [forger.vkey] })
  const cluster = new Uint8Array(32)
  const trustPolicy: TrustPolicy = {
    version: formatVersion,
    cluster,
    group: group0,
    generation: 0,
    witnesses: [],
    witnessesRequired: 0,
  }
  expect(() => verifySplitView(file, { trustPolicy })).toThrow('has no policy chain')
})
