import { errorCode, majorityOf, silentLogger, systemRandom, toHex } from '@cipherlog/core'
import { generateSigningKey } from '@cipherlog/crypto/signature'
import { modes, roles, type NodeKeys } from '@cipherlog/format'
import { buildKeyEvent, defaultLimits, possessionOf, Registry, signGenesis, signKeyEvent } from '@cipherlog/registry'
import { beforeEach, describe, expect, it } from 'vitest'
import { Introductions } from './introductions.ts'
import { cosignerMemberOf, generateNodeKeys } from '../config/keys.ts'

const operator = generateSigningKey(systemRandom)
const [known, newcomer, stranger] = [generateNodeKeys(), generateNodeKeys(), generateNodeKeys()]
const setOf = (replicas: readonly NodeKeys[]) => ({
  members: replicas.map(cosignerMemberOf),
  quorum: majorityOf(replicas.length),
})
const signedGenesis = signGenesis(
  {
    version: 1,
    createdAt: 1_700_000_000_000,
    mode: modes.development,
    name: 'test.example',
    rulesVersion: 1,
    limits: defaultLimits,
    operators: { threshold: 1, keys: [operator.publicKey] },
    cosigners: setOf([known]),
    circuits: [],
  },
  [operator.secretKey, known.answer],
)
const registry = Registry.fromGenesis(signedGenesis)

function listingOf(replicas: readonly NodeKeys[], secretKey = operator.secretKey): Uint8Array {
  const event = buildKeyEvent({
    after: registry,
    seen: { treeSize: 2, rootHash: new Uint8Array(32) },
    notAfter: 1_700_000_600_000,
    operation: {
      type: 'cosignerSet',
      set: setOf(replicas),
      possessions: replicas.map(({ answer }, i) => [i, possessionOf(answer, roles.answer, registry.cluster)]),
    },
  })
  return signKeyEvent(event, [{ index: 0, secretKey }])
}

describe('introductions', () => {
  let commitIndex: number
  let introductions: Introductions
  beforeEach(() => {
    commitIndex = 10
    introductions = new Introductions({
      registry: () => registry,
      commitIndex: () => commitIndex,
      logger: silentLogger,
    })
  })
  const introduce = (
    who: NodeKeys,
    said: { readonly commitIndex?: number; readonly listing?: Uint8Array; readonly peers?: string },
    tlsKey = cosignerMemberOf(who).tlsKey,
  ) =>
    introductions.introduce(toHex(who.peerId), tlsKey, {
      type: 'introduction',
      generation: 0,
      commitIndex: 11,
      ...said,
    })

  it('admit a replica that operators listed, until this replica has caught up with the log', () => {
    expect(introduce(newcomer, { listing: listingOf([known, newcomer]), peers: '10.0.0.4:7444' })).toBe(true)
    const { tlsKey } = cosignerMemberOf(newcomer)
    const address = { host: '10.0.0.4', port: 7444 }
    expect(introductions.members()).toEqual([{ peerId: toHex(newcomer.peerId), tlsKey, address, commitIndex: 11 }])
    expect(introductions.forget()).toBe(false)
    commitIndex = 11
    expect(introductions.forget()).toBe(true)
    expect(introductions.members()).toEqual([])
  })

  it('need no listing for a known replica, which may have rejoined', () => {
    expect(introduce(known, {})).toBe(true)
  })

  it('are ignored by a replica that has caught up, which uses its own configuration instead', () => {
    expect(introduce(newcomer, { commitIndex: 10, listing: listingOf([known, newcomer]) })).toBe(false)
    expect(introduce(known, { commitIndex: 10 })).toBe(false)
  })

  it('from before a restore are refused, even with a listing', () => {
    const restored = Object.create(registry, { generation: { value: 1 } }) as Registry
    const after = new Introductions({ registry: () => restored, commitIndex: () => 10, logger: silentLogger })
    const { tlsKey } = cosignerMemberOf(newcomer)
    const said = { type: 'introduction', commitIndex: 11, listing: listingOf([known, newcomer]) } as const
    expect(after.introduce(toHex(newcomer.peerId), tlsKey, { ...said, generation: 0 })).toBe(false)
  })

  it('need the key that operators signed for this peer id', () => {
    expect(introduce(newcomer, {})).toBe(false)
    expect(introduce(stranger, { listing: listingOf([known, newcomer]) })).toBe(false)
    const { tlsKey } = cosignerMemberOf(stranger)
    expect(introduce(newcomer, { listing: listingOf([known, newcomer]) }, tlsKey)).toBe(false)
    let code: string | undefined
    try {
      introduce(stranger, { listing: listingOf([stranger], stranger.answer) })
    } catch (error) {
      code = errorCode(error)
    }
    expect(code).toBe('ERR_REGISTRY_SIGNATURES')
    expect(introductions.members()).toEqual([])
  })
})
