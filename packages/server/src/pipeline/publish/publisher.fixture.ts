/** The publisher of one replica, with its disk and the messages that it sent, for tests of one or several. */
import { toHex, type LogFields, type Logger } from '@cipherlog/core'
import type { CosignerSet } from '@cipherlog/format'
import {
  cosignatureKeyType,
  cosignerName,
  ed25519KeyType,
  openCheckpoint,
  type OpenedCheckpoint,
} from '@cipherlog/merkle/verify'
import { cosignerSetOf, idOf, nodeKeysOf, opaque } from '../fixtures/cluster.fixture.ts'
import { signLines, type SignatureLines } from './cosignatures.ts'
import { MemorySignedHead } from './memory-signed-head.fixture.ts'
import { Publisher, type CosigningMessage, type PublisherStart } from './publisher.ts'
import { ManualClock } from '../consensus/raft-cluster.fixture.ts'

export const names = { origin: 'example.com/ledger/0011223344556677/00/0', clusterName: 'example.com/ledger' }
export const rootOf = (size: number, log = 'log'): Uint8Array => opaque(`${log} ${size}`, 32)
export const three = cosignerSetOf(['r1', 'r2', 'r3'])
export const turns = async (count = 12): Promise<void> => {
  for (let i = 0; i < count; i++) await new Promise((resolve) => setImmediate(resolve))
}

/** The publisher of one replica, with its disk and the messages that it sent. */
export class Bench {
  readonly name: string
  readonly clock: ManualClock
  readonly signedHead: MemorySignedHead
  readonly sent: CosigningMessage[] = []
  readonly answered: CosigningMessage[] = []
  readonly published: { size: number; note: string }[] = []
  /** Published checkpoints of transition sizes, also from before a restart. */
  readonly transitions: Map<number, string>
  readonly faults: unknown[] = []
  readonly errors: LogFields[] = []
  warnings = 0
  readonly publisher: Publisher
  setsFor: (size: number) => readonly CosignerSet[]

  constructor(
    name: string,
    options: {
      sets?: (size: number) => readonly CosignerSet[]
      clock?: ManualClock
      signedHead?: MemorySignedHead
      start?: Partial<PublisherStart>
      transitions?: Map<number, string>
      isRenewed?: boolean
      logKey?: Uint8Array
    } = {},
  ) {
    this.name = name
    this.setsFor = options.sets ?? (() => [three])
    this.clock = options.clock ?? new ManualClock()
    this.signedHead = options.signedHead ?? new MemorySignedHead()
    this.transitions = options.transitions ?? new Map()
    const logger: Logger = {
      debug: () => {},
      info: () => {},
      warn: () => void this.warnings++,
      error: (fields) => void this.errors.push(fields),
    }
    const keys = nodeKeysOf(name)
    this.publisher = new Publisher({
      ...names,
      self: { peerId: keys.peerId, logKey: options.logKey ?? keys.log, cosignerKey: keys.cosigner },
      setsFor: (size) => this.setsFor(size),
      changesCosigners: (size) => this.setsFor(size).length > 1,
      transitionNote: (size) => this.transitions.get(size),
      signedHead: this.signedHead,
      isRenewed: options.isRenewed ?? true,
      clock: this.clock,
      logger,
      broadcast: (message) => void this.sent.push(message),
      send: (_to, message) => void this.answered.push(message),
      publish: (size, note) => {
        this.published.push({ size, note })
        if (this.setsFor(size).length > 1) this.transitions.set(size, note)
        return Promise.resolve()
      },
      onFatal: (error) => void this.faults.push(error),
    })
    this.publisher.resume({ treeSize: 0, checkpoint: undefined, ...options.start })
  }

  /** Closes and persists batches. */
  async close(...sizes: (number | { size: number; transition?: boolean; log?: string })[]): Promise<void> {
    for (const each of sizes) {
      const { size, transition = false, log } = typeof each === 'number' ? { size: each } : { log: undefined, ...each }
      this.publisher.closed({ size, rootHash: rootOf(size, log), transition })
      this.publisher.persisted(size)
    }
    await turns()
  }

  /** Signatures of another replica. */
  async hear(from: string, size: number, options: { log?: string; seconds?: number } = {}): Promise<void> {
    this.publisher.received(idOf(from), this.linesOf(from, size, options))
    await turns()
  }

  take(from: string, message: CosigningMessage): void {
    if (message.type === 'cosignatures') this.publisher.received(idOf(from), message)
    else if (message.type === 'cosignatureRequest') this.publisher.requested(idOf(from), message.size)
    else this.publisher.transitionPublished(idOf(from), message.note)
  }

  linesOf(from: string, size: number, { log, seconds }: { log?: string; seconds?: number } = {}): SignatureLines {
    const keys = nodeKeysOf(from)
    const self = { peerId: keys.peerId, logKey: keys.log, cosignerKey: keys.cosigner }
    const at = seconds ?? Math.floor(this.clock.now() / 1000)
    return signLines(names, self, { size, rootHash: rootOf(size, log) }, at)
  }

  get sizes(): number[] {
    return this.published.map(({ size }) => size)
  }

  get signedSizes(): number[] {
    return this.sent.flatMap((message) => (message.type === 'cosignatures' ? [message.size] : []))
  }
}

/** Connects two publishers only to each other, for one second. */
export async function converse(a: Bench, b: Bench): Promise<void> {
  for (const bench of [a, b]) bench.publisher.tick()
  for (let round = 0; round < 8; round++) {
    for (const [from, to] of [
      [a, b],
      [b, a],
    ] as const) {
      for (const message of [...from.sent.splice(0), ...from.answered.splice(0)]) to.take(from.name, message)
      await turns()
    }
  }
}

/** Verifies a note as anyone would: under the keys that the sets list. */
export function opened(note: string, set: CosignerSet = three): OpenedCheckpoint {
  return openCheckpoint(note, {
    log: set.members.map(({ logKey }) => ({ name: names.origin, type: ed25519KeyType, publicKey: logKey })),
    cosigners: set.members.map(({ peerId, cosignerKey }) => ({
      name: cosignerName(names.clusterName, toHex(peerId)),
      type: cosignatureKeyType,
      publicKey: cosignerKey,
    })),
  })
}
