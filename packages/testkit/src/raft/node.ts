/** The host of a simulated replica, the names of its peers, and its events as readable text. */
import { toHex, writeU32 } from '@cipherlog/core'
import type { ConfState, Message, PeerId, Raft } from '@cipherlog/raft'
import type { RaftDisk, RaftWrite } from './disk.ts'

export interface Write {
  readonly effect: RaftWrite
  readonly due: number
  /** Number of its node's ticks at the beginning. */
  readonly tick: number
}

export interface Node {
  readonly at: number
  incarnation: number
  id: PeerId
  disk: RaftDisk
  raft: Raft | undefined
  writes: Write[]
  /** The snapshot that is being fetched for a message. */
  fetch: { readonly message: Message & { type: 'snapshot' }; readonly due: number } | undefined
  diskHangs: boolean
  downUntil: number
  /** The node is no longer a member, and stays down. */
  dismissed: boolean
  pausedUntil: number
  readonly skewMs: number
  /** Commit index up to which entries were compared with the others'. */
  checkedCommit: number
  /** Last index and value of the machine in memory, which a crash loses, and the configuration at that index. */
  applied: number
  state: number
  confs: { readonly index: number; readonly conf: ConfState }[]
  lastIoId: number
  ticks: number
  /** Term after its last step. */
  term: number
}

/** 12 bytes that identify the node, and the incarnation. */
export function peerId(at: number, incarnation: number): PeerId {
  const bytes = new Uint8Array(16).fill(at + 1)
  writeU32(bytes, 12, incarnation)
  return toHex(bytes)
}

/** The position of the node that runs a peer of any incarnation. */
export function positionOf(id: PeerId): number {
  return parseInt(id.slice(0, 2), 16) - 1
}

/** One line for people: peers as positions, digests left out. */
export function show(what: unknown): string {
  const text = JSON.stringify(what, (key, value: unknown) =>
    key === 'digest' || key === 'clockMs' || key === 'time' ? undefined : value,
  )
  return text.replaceAll(/"([0-9a-f]{2})\1{11}([0-9a-f]{8})"/g, (_, position: string, incarnation: string) => {
    const number = parseInt(incarnation, 16)
    return `#${parseInt(position, 16) - 1}${number === 0 ? '' : `.${number}`}`
  })
}
