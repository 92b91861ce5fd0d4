/**
 * The other logs of a cluster that a node serves beside the one that is audited: those of its groups, and those from before a restore.
 *
 * The list of groups is not verified here. It only says where to look, and the audit reports each log that is missing.
 */
import { CipherlogError, decode, fromBase64, toHex, utf8ToString } from '@cipherlog/core'
import { groupEntry, splitOrigin, type TrustPolicy } from '@cipherlog/format'
import { checkpointIn } from '@cipherlog/merkle/verify'
import { openPolicyChain } from '@cipherlog/registry'
import type { TrailSource } from '../trail-source.ts'
import { boundedAnswer } from './bounded-answer.ts'
import { httpTrail, type HttpTrailOptions } from './http-trail.ts'

/** Nodes keep the list of groups below 10 MiB; checkpoints and policy chains are smaller. */
const answerBytesMax = 16_777_216

export interface TrailsBeside {
  /** Oldest first, without a gap. */
  readonly olderGenerations: readonly { readonly generation: number; readonly source: TrailSource }[]
  readonly groups: readonly { readonly id: string; readonly source: TrailSource }[]
}

/** The answer to `GetGroups`, as JSON. */
interface Groups {
  readonly entries?: readonly string[]
  readonly nodes?: readonly { readonly peerId: string; readonly apiAddress: string }[]
}

/**
 * Finds the trails, and pins the current state of each group's trail. The root log must be read after them.
 * @param url - the URL of a node's trail, with a trailing slash. A static host has none of these.
 * @param trustIn - returns the trust policy under which the policy chain is read.
 */
export async function trailsBeside(
  url: string,
  options: HttpTrailOptions,
  trustIn: (chain: Uint8Array) => TrustPolicy,
): Promise<TrailsBeside> {
  const note = await fetched(`${url}checkpoint`, options)
  const chain = await fetched(`${url}policy-chain`, options)
  const none = { olderGenerations: [], groups: [] }
  if (!url.endsWith('/trail/') || note === undefined || chain === undefined) return none
  try {
    const { origin } = checkpointIn(utf8ToString(note))
    const { groupStarts } = openPolicyChain(chain, trustIn(chain))
    const olderGenerations: TrailsBeside['olderGenerations'][number][] = []
    for (const { start } of groupStarts) {
      const source = await trailAt([url], start.oldOrigin, options)
      if (source === undefined) break
      olderGenerations.push({ generation: splitOrigin(start.oldOrigin).generation, source })
    }
    return { olderGenerations, groups: await groupsOf(url, origin, options) }
  } catch (error) {
    // The audit reports what is wrong with these files.
    if (error instanceof CipherlogError) return none
    throw error
  }
}

async function groupsOf(url: string, rootOrigin: string, options: HttpTrailOptions): Promise<TrailsBeside['groups']> {
  const answer = await fetched(new URL('../cipherlog.v1.CipherlogService/GetGroups', url).href, options, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: '{}',
  })
  const { entries = [], nodes = [] } = groupsIn(answer)
  const addresses = new Map(nodes.map(({ peerId, apiAddress }) => [peerId, `${apiAddress}/trail/`]))
  const groups: TrailsBeside['groups'][number][] = []
  for (const bytes of entries.slice(1)) {
    const { group, generation, members, recorded } = decode(groupEntry, fromBase64(bytes))
    const id = toHex(group)
    const others = members.members.flatMap(({ peerId }) => addresses.get(toHex(peerId)) ?? [])
    const origin = `${splitOrigin(rootOrigin).prefix}/${id}/${generation}`
    // The trail of an ended group moves with its successors, so none of its own members may have it.
    const source = await trailAt([url, ...others, ...addresses.values()], origin, options, recorded?.treeSize)
    if (source !== undefined) groups.push({ id, source })
  }
  return groups
}

/** A static host may answer every request with a page of its own. */
function groupsIn(answer: Uint8Array | undefined): Groups {
  try {
    const { entries, nodes } = (answer && (JSON.parse(utf8ToString(answer)) as Groups | null)) ?? {}
    return {
      entries: Array.isArray(entries) ? entries.filter((entry) => typeof entry === 'string') : [],
      nodes: Array.isArray(nodes) ? nodes.filter((node) => typeof node?.apiAddress === 'string') : [],
    }
  } catch (error) {
    if (error instanceof SyntaxError) return {}
    throw error
  }
}

/**
 * The log on the first node that has it. A node has each under the end of its origin.
 * @param sizeMin - a former member keeps a shorter trail for a while, which is taken only if no node has more.
 */
async function trailAt(
  urls: readonly string[],
  origin: string,
  options: HttpTrailOptions,
  sizeMin = 0,
): Promise<TrailSource | undefined> {
  const path = `${splitOrigin(origin).folder}/`
  let found: string | undefined
  for (const url of new Set(urls)) {
    const note = await fetched(`${url}${path}checkpoint`, options)
    if (note === undefined) continue
    const isLongEnough = checkpointIn(utf8ToString(note)).size >= sizeMin
    if (isLongEnough || found === undefined) found = url
    if (isLongEnough) break
  }
  const source = found === undefined ? undefined : httpTrail(`${found}${path}`, options)
  await source?.list({ runs: true })
  return source
}

/** Undefined if the server does not have it or does not answer. */
async function fetched(
  url: string,
  { fetch, signal }: HttpTrailOptions,
  init?: RequestInit,
): Promise<Uint8Array | undefined> {
  try {
    const response = await fetch(url, { ...init, signal, credentials: 'omit' })
    if (!response.ok) return undefined
    return new Uint8Array(await boundedAnswer(response, answerBytesMax).arrayBuffer())
  } catch (error) {
    if (error instanceof TypeError) return undefined
    throw error
  }
}
