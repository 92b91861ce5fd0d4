/** The calls of a replica for many values, on top of a log in memory. */
import { decode, equalBytes } from '@cipherlog/core'
import { leafRecord } from '@cipherlog/format'
import { parseTlogProof } from '@cipherlog/merkle/verify'
import { bodiesOfLeaf, bundleOfLeaf } from '@cipherlog/storage'
import { type Connection, type Dial, type ProvenCommand, type ProvenLeaf } from './connection.ts'
import { proofIn } from './stored-command.ts'
import { type TestLog } from './test-log.fixture.ts'

const nothing = new Uint8Array(0)

/** Requests that arrived: the number of keys of each, or the name of another call. */
export type ManyValuesLog = (number | 'list' | 'history')[]

/** @param atOnceMax - values in one answer. */
export function dialManyValues(log: TestLog, requests: ManyValuesLog = [], atOnceMax = Infinity): Dial {
  return (endpoint, checkPeerKey, onFollowed) => {
    const connection = log.dial(endpoint, checkPeerKey, onFollowed)
    const commandsOf = async (namespace: string, keys: readonly Uint8Array[], known: readonly number[] = []) => {
      const leaves = new Map<number, ProvenLeaf>()
      const values: (ProvenCommand | undefined)[] = []
      for (const key of keys.slice(0, atOnceMax)) {
        const { value } = await connection.value({ namespace, key, linearizable: true })
        if (value === undefined) {
          values.push(undefined)
          continue
        }
        const { leaf, command, record, signed, ciphertext, tlogProof } = value
        const proof = tlogProof === '' ? undefined : parseTlogProof(tlogProof)
        if (!leaves.has(leaf)) {
          const proven = proof && { hashes: proof.proof, checkpoint: proof.checkpoint }
          const { generation } = log.ledger
          const isKnown = known.includes(leaf)
          const place = { generation, leaf }
          leaves.set(
            leaf,
            isKnown
              ? { ...place, record: nothing, signed: nothing, proof: undefined }
              : { ...place, record, signed, proof: proven },
          )
        }
        values.push({ leaf: leaves.get(leaf)!, command, ciphertext })
      }
      return values
    }
    const more: Pick<Connection, 'values' | 'list' | 'history' | 'inGroup'> = {
      inGroup(id) {
        const group = log.groups.find(({ ledger }) => equalBytes(ledger.group, id))!
        return dialManyValues(group, requests, atOnceMax)(endpoint, checkPeerKey, onFollowed)
      },
      /** Looks at each command of the log, and of the groups that it succeeds. */
      async history({
        namespace,
        key,
        max,
        before = { generation: log.ledger.generation, leaf: Infinity, command: 0 },
      }) {
        requests.push('history')
        const values: ProvenCommand[] = []
        const { olderGenerations = [] } = await connection.status()
        const older = log.groups.filter(({ ledger }) => olderGenerations.includes(ledger.generation))
        const leaves = [...older, log].flatMap(({ size, ledger: { generation } }) =>
          Array.from({ length: size - 1 }, (_, i) => ({ generation, leaf: i + 1 })),
        )
        for (const { generation, leaf } of leaves.reverse()) {
          if ((generation - before.generation || leaf - before.leaf) > 0) continue
          const { record, signed, body } = await connection.leaf(leaf, generation)
          const bundle = bundleOfLeaf({ entry: record, signed })
          if (bundle === undefined) continue
          const bodies = bodiesOfLeaf(bundle, body)
          const { verdicts = [] } = decode(leafRecord, record)
          const wanted = [...bundle.heads.entries()].filter(
            ([command, head]) =>
              head.namespace === namespace &&
              head.key !== undefined &&
              equalBytes(head.key, key) &&
              verdicts[command] === 0 &&
              !(generation === before.generation && leaf === before.leaf && command >= before.command),
          )
          if (wanted.length === 0) continue
          const { tlogProof } = proofIn(await connection.receipt(leaf, 0, generation))
          const { proof: hashes, checkpoint } = parseTlogProof(tlogProof)
          const proven = { generation, leaf, record, signed, proof: { hashes, checkpoint } }
          for (const [command] of wanted.reverse()) {
            values.push({ leaf: proven, command, ciphertext: bodies[command]!.ciphertext! })
            if (values.length === max) {
              return { values, next: { generation, leaf, command }, appliedLeafCount: log.size }
            }
          }
        }
        return { values, next: undefined, appliedLeafCount: log.size }
      },
      async values({ namespace, keys, knownLeaves }) {
        requests.push(keys.length)
        return { values: await commandsOf(namespace, keys, knownLeaves), appliedLeafCount: log.size }
      },
      async list({ namespace, prefix, after, max, knownLeaves }) {
        requests.push('list')
        const keys: Uint8Array[] = []
        for await (const [key] of log.ledger.values(namespace, { prefix, after })) {
          keys.push(key)
        }
        const values = (await commandsOf(namespace, keys.slice(0, max), knownLeaves)) as ProvenCommand[]
        const next = values.length < keys.length ? keys[values.length - 1] : undefined
        return { values, next, appliedLeafCount: log.size }
      },
    }
    return Object.assign(connection, more)
  }
}

/** All entries of an iteration. */
export async function allOf<T>(entries: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = []
  for await (const entry of entries) all.push(entry)
  return all
}
