/**
 * Bundles of a client that it finds again by an idempotency key. A job that runs again asks for all commands of a bundle
 * in turn, so the last few are kept: reading and checking one anew for each of its 256 commands took 20 ms a command.
 *
 * Invariant: what is kept was signed by the client that it was asked for.
 */
import { decode, equalBytes, toHex } from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { signedCommandBundle, type CommandHead } from '@cipherlog/format'
import { hasSigned } from '@cipherlog/registry'
import { type Connection } from '../transport/connection.ts'
import { type LogView } from '../verify/log-view.ts'
import { openSent } from './session-recovery.ts'

export interface OwnBundle {
  readonly signed: Uint8Array
  /** Of the log for which it was signed. */
  readonly group: Uint8Array
  readonly heads: readonly CommandHead[]
}

interface BundlePlace {
  readonly generation: number
  readonly leaf: number
}

/** Of up to 1 MiB each. */
const keptMax = 4

/** Oldest first, for each handle. */
const kept = new WeakMap<LogView, Map<string, Promise<OwnBundle | undefined>>>()

/** Undefined if what stands there is not signed by the client for this cluster. */
export async function ownBundleAt(
  connection: Connection,
  view: LogView,
  client: Uint8Array,
  place: BundlePlace,
): Promise<OwnBundle | undefined> {
  const ofHandle = kept.get(view) ?? new Map<string, Promise<OwnBundle | undefined>>()
  kept.set(view, ofHandle)
  const name = `${toHex(client)} ${place.generation} ${place.leaf}`
  let found = ofHandle.get(name)
  if (found === undefined) {
    found = fetchBundle(connection, view, client, place)
    ofHandle.set(name, found)
    if (ofHandle.size > keptMax) ofHandle.delete(ofHandle.keys().next().value!)
  }
  let bundle: OwnBundle | undefined
  try {
    return (bundle = await found)
  } finally {
    // Another replica may have the right one.
    if (bundle === undefined && ofHandle.get(name) === found) ofHandle.delete(name)
  }
}

async function fetchBundle(
  connection: Connection,
  view: LogView,
  client: Uint8Array,
  { generation, leaf }: BundlePlace,
): Promise<OwnBundle | undefined> {
  const { registry } = view.current
  const { signed } = await connection.leaf(leaf, ...(generation === view.generation ? [] : [generation]))
  const bundle = openSent(signed)
  const known = registry.client(client)
  if (known === undefined || !equalBytes(bundle.client, client)) return undefined
  if (!equalBytes(bundle.cluster, registry.cluster)) return undefined
  const [bytes, signature] = decode(signedCommandBundle, signed)
  return hasSigned(known, labels.bundle, bytes, signature)
    ? { signed, group: bundle.group, heads: bundle.heads }
    : undefined
}
