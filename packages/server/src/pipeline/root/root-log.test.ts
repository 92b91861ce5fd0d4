import { encode, equalBytes, utf8 } from '@cipherlog/core'
import {
  batchRecord,
  directoryRootAlgorithm,
  group0,
  groupCheckpoints,
  leafKinds,
  leafRecord,
  unsignedLeaf,
} from '@cipherlog/format'
import { formatCheckpoint, origin } from '@cipherlog/merkle/verify'
import { expect, it } from 'vitest'
import { rootLogOf } from './root-log.ts'

const bytes = (fill: number): Uint8Array => new Uint8Array(32).fill(fill)

const noGroups = { find: () => undefined, recordSoon: () => {} }

/** The newest published attestation of a root log whose directory has this root. */
function published(directoryRoot: Uint8Array) {
  const lastLeaf = encode(batchRecord, {
    kind: leafKinds.batchRecord,
    group: group0,
    logIndex: 9,
    logTime: 1,
    firstLeaf: 7,
    leafCount: 1,
    batchRoot: bytes(0),
    registryHead: { number: 4, digest: bytes(0) },
    rulesVersion: 3,
    stateRoot: [directoryRootAlgorithm, directoryRoot],
  })
  const text = formatCheckpoint({ origin: 'example/0', size: 9, rootHash: bytes(9) })
  const signature = `— example ${Buffer.alloc(68, 1).toString('base64')}`
  return { checkpoint: `${text}\n${signature}\n`, policyChain: bytes(0), lastLeaf, proof: [] }
}

it('a group gets its directory entry even while a change of the directory is unpublished', async () => {
  const group = new Uint8Array(16).fill(7)
  const proven = { entry: bytes(1), entryCount: 2, path: [] }
  let attestation = published(bytes(1))
  const member = {
    ledger: {
      directory: {
        entries: [{ number: 1, group }],
        root: () => [directoryRootAlgorithm, bytes(2)],
        prove: () => proven,
      },
      signers: { sets: [{ eventNumber: 0 }] },
    },
    replica: {
      checkpoint: () => Promise.resolve(attestation),
      groups() {
        attestation = published(bytes(2))
        return Promise.resolve(attestation)
      },
    },
  }
  const root = rootLogOf(member as unknown as Parameters<typeof rootLogOf>[0], noGroups)
  expect(await root.attestation(group)).toMatchObject({ entry: proven, batchRecord: published(bytes(2)).lastLeaf })
})

it('a recorded note is searched for in the newest leaves, however long the log is', async () => {
  const group = new Uint8Array(16).fill(7)
  const [cluster, rootHash] = [bytes(1), bytes(3)]
  const text = formatCheckpoint({
    origin: origin({ name: 'example', cluster, group, generation: 1 }),
    size: 20,
    rootHash,
  })
  const recorded = encode(groupCheckpoints, { version: 1, checkpoints: [{ group, checkpoint: text, consistency: [] }] })
  const place = { kind: leafKinds.checkpoints, group: group0, logIndex: 9, logTime: 1, digest: bytes(0) }
  const leaf = 1_000_000
  let searches = 0
  const trail = {
    size: leaf + 300,
    trailFrom: 0,
    searchSigned(pack: number, wanted: Uint8Array) {
      searches++
      return Promise.resolve(pack === Math.floor(leaf / 256) && equalBytes(wanted, utf8(text)) ? [leaf] : [])
    },
    readEntry: () => Promise.resolve(encode(leafRecord, place)),
    readSigned: () => Promise.resolve(encode(unsignedLeaf, [recorded])),
  }
  const registry = { cluster, genesis: { name: 'example' } }
  const ledger = { registry, directory: { entries: [{ number: 1, group, generation: 1 }] } }
  const root = rootLogOf({ ledger, trail } as unknown as Parameters<typeof rootLogOf>[0], noGroups)
  expect([await root.recordedNote(group, { treeSize: 20, rootHash }), searches]).toEqual([text, 2])
  expect(await root.recordedNote(group, { treeSize: 19, rootHash })).toBeUndefined()
  expect(searches).toBeLessThan(12)
})
