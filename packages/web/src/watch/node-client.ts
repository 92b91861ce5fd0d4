/** The page's client for one node: API, trail, findings and metrics. The caller must verify the responses. */
import { createClient, type Client } from '@connectrpc/connect'
import { createConnectTransport } from '@connectrpc/connect-web'
import {
  CipherlogService,
  groupHeader,
  witnessedHeader,
  type PublishedCheckpoint,
  type PublishedGroups,
  type StatusResponse,
} from '@cipherlog/api'
import { boundedAnswer } from '@cipherlog/audit/bounded-answer'

const answerMsMax = 8_000
const textBytesMax = 4_194_304
/** Nodes keep answers of the API below 10 MiB. */
const messageBytesMax = 16_777_216

/** A stream of leaves is begun anew after this many bytes, so that it stays below that limit. */
const streamBytesMax = 4_194_304
/** A node may have to search many leaves for those of one namespace. */
const streamMsMax = 600_000
/** The time that a node waits for the checkpoint of a receipt. */
const receiptMsMax = 5_000

/** A log that a node has, as its own or as a predecessor. */
export interface LogOfNode {
  /** The group that has it now; undefined for the root log. */
  readonly group: string | undefined
  readonly generation: bigint
}

export interface LeafOfNode {
  readonly leaf: number
  readonly record: Uint8Array
  readonly signed: Uint8Array
  readonly body: Uint8Array
  /** The commands that take no bytes of `body`. */
  readonly omitted?: readonly number[]
}

/** A problem that a node reports at `GET /findings`. */
export interface Finding {
  readonly code: string
  readonly severity: 'critical' | 'warning' | 'info'
  /** Such as `replica <id>` or `cluster`. */
  readonly subject: string
  /** Milliseconds since the Unix epoch, by the clock of the node. */
  readonly since: number
  readonly says: string
  /** Absent if no action is needed. */
  readonly action?: string | undefined
  /** Signed notes, where there are some. */
  readonly evidence?: readonly string[]
}

/** `https://host:port` of an address; undefined if it is not an HTTP URL, such as `host:7443`. */
export function originOf(address: string): string | undefined {
  if (!URL.canParse(address)) return undefined
  const { origin, protocol } = new URL(address)
  return protocol === 'https:' || protocol === 'http:' ? origin : undefined
}

export class NodeClient {
  /** `https://host:port`. */
  readonly address: string
  readonly #api: Client<typeof CipherlogService>

  constructor(address: string) {
    this.address = address
    // A GET needs no CORS preflight, so each call is one request.
    const transport = createConnectTransport({
      baseUrl: address,
      useBinaryFormat: true,
      useHttpGet: true,
      fetch: async (input, init) => boundedAnswer(await fetch(input, init), messageBytesMax),
    })
    this.#api = createClient(CipherlogService, transport)
  }

  /** @param group - selects the log; default: the root log. */
  status(group?: string): Promise<StatusResponse> {
    return this.#api.status({}, optionsFor(group))
  }

  /** @param witnessed - the newest one that outside witnesses have signed; only of the root log. */
  async checkpoint(group?: string, witnessed = false): Promise<PublishedCheckpoint> {
    const { checkpoint, policyChain, lastLeaf, proof } = await this.#api.getCheckpoint({}, optionsFor(group, witnessed))
    return { checkpoint, policyChain, lastLeaf, proof }
  }

  /** Signed key events from a number on; 0 is the signed genesis. There may be more. */
  async keyEvents(from: number, max: number): Promise<Uint8Array[]> {
    const { signed } = await this.#api.getKeyEvents({ from: BigInt(from), max }, optionsFor())
    return signed
  }

  /** @param witnessed - use the newest checkpoint that outside witnesses have signed. */
  async groups(witnessed = false): Promise<PublishedGroups> {
    const options = optionsFor(undefined, witnessed)
    const { checkpoint, lastLeaf, proof, entries, nodes } = await this.#api.getGroups({}, options)
    return { checkpoint, lastLeaf, proof, entries, nodes }
  }

  /** The signed bytes of a leaf. */
  async leaf(leaf: number, group?: string): Promise<Uint8Array> {
    const { signed } = await this.#api.getLeaf({ leaf: BigInt(leaf), bodies: {} }, optionsFor(group))
    return signed
  }

  /**
   * The leaves of a range that exist, and with `namespace` only those with its commands. If `lastLeaf` is the lower one, the
   * newest comes first. Only the bodies of `namespace` are requested.
   */
  async *leaves(
    { group, generation }: LogOfNode,
    range: { readonly fromLeaf: number; readonly lastLeaf: number; readonly namespace?: string },
  ): AsyncGenerator<LeafOfNode> {
    const [lastLeaf, step] = [BigInt(range.lastLeaf), range.lastLeaf < range.fromLeaf ? -1n : 1n]
    const { namespace } = range
    const bodies = { namespaces: namespace === undefined ? [] : [namespace] }
    const request = { fromLeaf: BigInt(range.fromLeaf), lastLeaf, namespace, generation, bodies }
    for (let isCutShort = true; isCutShort;) {
      const left = new AbortController()
      const options = { ...optionsFor(group), timeoutMs: streamMsMax, signal: left.signal }
      let bytes = 0
      isCutShort = false
      try {
        for await (const { leaf, record, signed, body, omitted } of this.#api.readLeaves(request, options)) {
          if (record.length === 0) return
          yield { leaf: Number(leaf), record, signed, body, omitted }
          request.fromLeaf = leaf + step
          bytes += signed.length + body.length
          isCutShort = bytes >= streamBytesMax && leaf !== lastLeaf
          if (isCutShort) break
        }
      } finally {
        left.abort()
      }
    }
  }

  /** @param witnessed - under a checkpoint that outside witnesses have signed. */
  async receipt({ group, generation }: LogOfNode, leaf: number, witnessed: boolean): Promise<Uint8Array> {
    const request = { leaf: BigInt(leaf), waitMs: receiptMsMax, generation }
    return (await this.#api.getReceipt(request, optionsFor(group, witnessed))).receipt
  }

  /** A file of the trail; undefined if the node has none. */
  async trailFile(path: string, group?: string): Promise<Uint8Array | undefined> {
    const response = await this.#get(`/trail/${path}`, group)
    return response.status === 404 ? undefined : new Uint8Array(await bodyOf(response))
  }

  /** Part of a file of the trail. @param length - at least 1. */
  async trailRange(path: string, start: number, length: number): Promise<Uint8Array> {
    const response = await this.#get(`/trail/${path}`, undefined, { range: `bytes=${start}-${start + length - 1}` })
    const bytes = new Uint8Array(await bodyOf(response))
    // A proxy may ignore the range.
    return response.status === 206 ? bytes : bytes.slice(start, start + length)
  }

  /** Undefined if the version of the node has no findings. */
  async findings(): Promise<readonly Finding[] | undefined> {
    const answer = await this.json('/findings')
    return answer === undefined ? undefined : readFindings(answer)
  }

  /** Undefined if the version of the node lacks the route. */
  async json(path: string): Promise<unknown> {
    const response = await this.#get(path)
    return response.status === 404 ? undefined : JSON.parse(new TextDecoder().decode(await bodyOf(response)))
  }

  /** In the text format of Prometheus. */
  async metrics(): Promise<string> {
    return new TextDecoder().decode(await bodyOf(await this.#get('/metrics')))
  }

  async #get(path: string, group?: string, headers: Record<string, string> = {}): Promise<Response> {
    return fetch(`${this.address}${path}`, {
      headers: { ...headersFor(group), ...headers },
      signal: AbortSignal.timeout(answerMsMax),
      cache: 'no-store',
    })
  }
}

const headersFor = (group?: string, witnessed = false): Record<string, string> => ({
  ...(group === undefined ? {} : { [groupHeader]: group }),
  ...(witnessed ? { [witnessedHeader]: '1' } : {}),
})
const optionsFor = (group?: string, witnessed?: boolean) => ({
  timeoutMs: answerMsMax,
  headers: headersFor(group, witnessed),
})

async function bodyOf(response: Response): Promise<ArrayBuffer> {
  if (!response.ok) throw new Error(`${response.url} answers with status ${response.status}`)
  return boundedAnswer(response, textBytesMax).arrayBuffer()
}

/**
 * Skips findings of an unknown shape, because a node may be newer than this page. Also drops what only the page itself may
 * set: links, and the codes for which it offers a remedy.
 */
export function readFindings(answer: unknown): Finding[] {
  const { findings } = answer as { readonly findings?: unknown }
  if (!Array.isArray(findings)) return []
  return findings.flatMap((each: Partial<Finding> | null) => {
    const { code, severity, subject, since, says, action, evidence } = each ?? {}
    const notes: unknown = evidence ?? []
    const texts: unknown[] = [code, subject, says, action ?? '', ...(Array.isArray(notes) ? notes : [undefined])]
    const isKnown = severity === 'critical' || severity === 'warning' || severity === 'info'
    if (!isKnown || typeof since !== 'number' || texts.some((text) => typeof text !== 'string')) return []
    if (code!.startsWith('page-')) return []
    return [{ code, severity, subject, since, says, action, evidence } as Finding]
  })
}
