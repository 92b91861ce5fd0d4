import { listingBytesMax } from '@cipherlog/format/peer-frame'
import { describe, expect, test } from 'vitest'
import {
  addClient,
  cluster,
  codeOf,
  cosignerSetEvent,
  cosignerSetOf,
  ExampleCluster,
  genesis,
  idOf,
  signedEvent,
} from '../example-cluster.fixture.ts'
import { openListing } from './listing.ts'

const { registry } = new ExampleCluster()
const { operators } = genesis

describe('openListing()', () => {
  test('returns the replicas that operators listed, from the event alone', () => {
    const listing = signedEvent(registry, cosignerSetEvent(['r1', 'r2', 'r4']))
    const set = cosignerSetOf(['r1', 'r2', 'r4'])
    expect(openListing(listing, { cluster, operators })).toEqual({ eventNumber: 1, set })
  })

  test('refuses an event with too few signatures, for another cluster, or of another kind', () => {
    const open = (listing: Uint8Array, of = cluster) => codeOf(() => openListing(listing, { cluster: of, operators }))
    const four = cosignerSetEvent(['r1', 'r2', 'r3', 'r4'])
    expect(open(signedEvent(registry, four, { operators: [0] }))).toBe('ERR_REGISTRY_SIGNATURES')
    expect(open(signedEvent(registry, four), new Uint8Array(32))).toBe('ERR_REGISTRY_CLUSTER')
    expect(open(signedEvent(registry, addClient('ada')))).toBe('ERR_REGISTRY_UNDECODABLE')
    const changed = signedEvent(registry, four)
    changed[changed.length - 1]! ^= 1
    expect(open(changed)).toBe('ERR_REGISTRY_SIGNATURES')
  })

  test('fits a frame with as many replicas and operators as there can be', () => {
    const seven = signedEvent(registry, cosignerSetEvent(['a', 'b', 'c', 'd', 'e', 'f', 'g']))
    const signatureBytes = 70
    expect(seven.length + (16 - 2) * signatureBytes).toBeLessThanOrEqual(listingBytesMax)
  })
})

test('a registry returns the newest event that lists a replica, and none for a genesis-only or unknown replica', () => {
  const example = new ExampleCluster()
  const first = example.apply(cosignerSetEvent(['r1', 'r2', 'r4']))
  example.closeBatch()
  const second = example.apply(cosignerSetEvent(['r1', 'r2', 'r5']))
  const listingOf = (replica: string) => example.registry.listingOf(idOf(replica))
  expect([listingOf('r5'), listingOf('r4'), listingOf('r1')]).toEqual([second, first, second])
  expect([listingOf('r3'), listingOf('r9')]).toEqual([undefined, undefined])
})
