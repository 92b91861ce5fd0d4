/** Writes self-contained exports from paper logs, with all keys at hand, so that a file can break one rule and keep every other. */
import { headerLine, recordLine, unreadableLine, type ExportHeader } from '@cipherlog/verify/export-lines'
import { concatBytes, decode, encode, toHex, utf8 } from '@cipherlog/core'
import { labelledHash, labels, sha256 } from '@cipherlog/crypto/hash'
import { messageKeyOf, sealValue } from '@cipherlog/crypto/seal'
import * as format from '@cipherlog/format'
import { formatTlogProof } from '@cipherlog/merkle/verify'
import { proveKeyOfClient } from '@cipherlog/registry/client-key-proof'
import { createdAt, keyEvent, Writer } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque, seededRandom, seedOf } from '@cipherlog/testkit/paper-keys'
import { encodeContent } from '../../../packages/value/src/content.ts'
import { evidenceLine, type LeafLine, type Totals } from '../../../packages/verify/src/export/evidence-lines.ts'
import type { LedgerDriver } from '../../../packages/machine/src/fixtures/ledger-driver.fixture.ts'
import { auditPath, rootOf } from '../../../packages/registry/src/example-cluster.fixture.ts'
import { resigned } from '../../support/forged-export.ts'
import { noteOf, plainLeaf } from '../audit/rich-trail.ts'
import { startLog, treeOf } from './paper-trails.ts'

export const acme = toHex(idOf('acme'))
/** Every record is older, and every export ends later. */
export const until = createdAt + 5000

interface Event {
  readonly value: string | number
  readonly tenant?: string
  readonly namespace?: string
  readonly envelope?: Uint8Array
}

/** A leaf, and the line of each command in it. */
export interface Written {
  readonly index: number
  readonly records: readonly string[]
}

export const withheld = (record: string): string => record.replace(/"partition".*/, '"unreadable":true}')
export const chainOf = ({ ledger }: LedgerDriver): Uint8Array => ledger.registry.policyChain(() => undefined)

/**
 * The lines of evidence under a checkpoint of a log, as it is now.
 * @param changes.root - the root log, if `log` is a group.
 * @param changes.entry - replaces the entry of that group, in a last batch record that a quorum has forged.
 */
export function evidenceOf(
  log: LedgerDriver,
  changes: {
    leaves?: ReturnType<typeof plainLeaf>[]
    policyChain?: Uint8Array
    root?: LedgerDriver
    entry?: format.GroupEntry
  } = {},
) {
  const { root, leaves = log.leaves.map(plainLeaf), policyChain = chainOf(root ?? log) } = changes
  const { entry } = changes
  const origin = entry
    ? log.ledger.origin.replace(/\w+\/\d+$/, `${toHex(entry.group)}/${entry.generation}`)
    : log.ledger.origin
  const recordsOf = (all: readonly { record: Uint8Array }[]) => all.map(({ record }) => record)
  const proofOf = (name: string, all: readonly { record: Uint8Array }[], index: number): string => {
    const checkpoint = noteOf(name, treeOf(all), { cosigners: ['r1', 'r2'] })
    return formatTlogProof({ index, proof: auditPath(recordsOf(all), index), checkpoint })
  }
  const entries =
    root?.ledger.directory!.entries.map((each, at) => encode(format.groupEntry, (at === 1 && entry) || each)) ?? []
  const forged =
    root &&
    entry &&
    encode(format.batchRecord, { ...root.batchRecord, stateRoot: [root.batchRecord.stateRoot![0], rootOf(entries)] })
  // The forged record makes the tree larger, so that it is no split view.
  const rootLeaves = [...(root?.leaves ?? []), ...(forged ? [{ record: forged }] : [])]
  const attestation = root && {
    entry: { entry: entries[1]!, entryCount: entries.length, path: auditPath(entries, 1) },
    rootBatchRecord: rootLeaves.at(-1)!.record,
    rootTlogProof: proofOf(root.ledger.origin, rootLeaves, rootLeaves.length - 1),
  }
  const receiptLine = (kind: 'tree' | 'end', index: number): string => {
    const common = { leafRecord: leaves[index]!.record, tlogProof: proofOf(origin, leaves, index), policyChain }
    const receipt = attestation
      ? encode(format.groupReceipt, { version: 2, ...common, ...attestation })
      : encode(format.receipt, { version: 1, ...common })
    return evidenceLine({ kind, receipt })
  }
  return {
    tree: receiptLine('tree', 0),
    /** By default of the leaf before the last batch record. */
    end: (index = leaves.length - 2) => receiptLine('end', index),
    leaf({ index }: Pick<Written, 'index'>, fields: Partial<LeafLine> = {}): string {
      const [{ record, signed: bundle }, path] = [leaves[index]!, concatBytes(...auditPath(recordsOf(leaves), index))]
      return evidenceLine({ kind: 'leaf', position: `${origin}#${index}`, signer: 0, record, path, bundle, ...fields })
    },
  }
}

/** A log whose namespace `events` keeps records for a minute. `alice` writes, and `bob` erases and exports. */
export async function startExporter(rulesVersion = 7) {
  const { cluster, root, alice, envelope: withoutSubject } = await startLog(rulesVersion)
  const decide = (operation: format.KeyOperation) => root.apply(keyEvent(cluster.event(operation)))
  const keep = (keepMs: number) => decide({ type: 'setRetention', namespace: 'events', retention: { keepMs } })
  await decide(cluster.addClient('bob', [{ namespaces: '*', operations: ['erase'] }]))
  await keep(60_000)
  const bob = new Writer(cluster, 'bob')
  await root.apply(bob.open())
  const ofAda = alice.envelope({ namespace: 'events', subject: 'ada' })
  const envelopeLeaf = root.leaves.length
  await root.apply(alice.bundle([ofAda]))
  const proofOf = (name: string) => proveKeyOfClient(root.ledger.registry, idOf(name), () => true)!

  function seal(writer: Writer, { value, tenant = 'acme', namespace = 'events', envelope = ofAda.id }: Event) {
    const { head } = writer.append(envelope, { namespace, key: idOf(tenant), valueFormat: 2 })
    const context = labelledHash(labels.context, format.contextBytes(cluster.id, writer.id, head))
    const sealing = { contentKey: opaque('content key', 32), context, valueFormat: 2 } as const
    const content = encodeContent('', value, tenant)
    const ciphertext = sealValue({ ...sealing, content, random: seededRandom(String(value)) })
    const body = { sha256: sha256(ciphertext), bytes: ciphertext.length }
    return {
      command: { head: { ...head, ciphertext: body }, bodies: { ciphertext } },
      shown: { partition: tenant, value, ciphertext, messageKey: messageKeyOf({ ...sealing, sealed: ciphertext }) },
    }
  }

  /** @param lines - all but the last one. */
  function sign(lines: readonly string[], totals: Partial<Totals> = {}, signer = 'bob', proven = 'bob'): string[] {
    const blank = { records: 0, leftOut: 0, unreadable: 0, digest: new Uint8Array(32), signature: new Uint8Array(64) }
    const last = evidenceLine({ kind: 'records', ...blank, exporter: bob.id, proof: proofOf(proven) })
    return resigned([...lines, last], { secretKey: seedOf(signer) }, cluster.id, totals)
  }

  const envelopeAt = { position: `${root.ledger.origin}#${envelopeLeaf}.0`, logTime: root.now, client: alice.id }
  return {
    cluster,
    root,
    alice,
    bob,
    decide,
    keep,
    sign,
    withoutSubject,
    /** The envelope of the subject `ada`, listed as if it were an append. */
    envelope: { index: envelopeLeaf, records: [unreadableLine(envelopeAt)] },
    header: (changes: Partial<ExportHeader> = {}) =>
      headerLine({ version: 3, namespace: 'events', partitionId: acme, since: createdAt, until, ...changes }),
    writer: (name = 'alice', proven = name) =>
      evidenceLine({ kind: 'writer', client: idOf(name), proof: proofOf(proven) }),
    /** Appends events in one bundle. By default, they are of the tenant `acme` and the subject `ada`. */
    async write(events: readonly Event[], log = root, writer = alice): Promise<Written> {
      const [sealed, index] = [events.map((event) => seal(writer, event)), log.leaves.length]
      log.now++
      await log.apply(writer.bundle(sealed.map(({ command }) => command)))
      const { logTime } = decode(format.leafRecord, log.leaves[index]!.record)
      const records = sealed.map(({ shown }, command) =>
        recordLine({ ...shown, position: `${log.ledger.origin}#${index}.${command}`, logTime, client: writer.id }),
      )
      return { index, records }
    },
    /** Adds the leaf of an `end` line, and closes its batch. */
    async stamp(time = until): Promise<void> {
      root.now = time
      await root.apply(bob.open())
      await root.mark()
    },
    async eraseAda(): Promise<void> {
      const args = encode(format.commandArguments, { subject: utf8('ada') })
      const head = { namespace: 'events', op: 'erase', keyset: idOf('records'), suite: format.suites.hpkeXwing, args }
      await root.apply(bob.bundle([bob.command(head, {})]))
    },
  }
}
