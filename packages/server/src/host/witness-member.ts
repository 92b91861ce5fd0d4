/** Collects the signatures of outside witnesses for the root log, over HTTP. */
import { once } from 'node:events'
import { Agent as HttpAgent, request as httpRequest, type IncomingMessage } from 'node:http'
import { Agent as HttpsAgent, request as httpsRequest } from 'node:https'
import { CipherlogError } from '@cipherlog/core'
import { noteBytesMax } from '@cipherlog/merkle/verify'
import type { GroupMember } from '../pipeline/group-member.ts'
import type { SendToWitness } from '../pipeline/publish/ask-witness.ts'
import { WitnessClient } from '../pipeline/publish/witness-client.ts'
import type { NodeContext } from './node-context.ts'
import { witnessSettings } from './config/witness-settings.ts'
import { scrapedGauge } from './telemetry/metrics.ts'

const tickMs = 50
/** A node without witnesses only checks whether a reload has added some. */
const idleTickMs = 1_000
const answerMsMax = 5_000
/** Enough for a few signature lines. */
const answerBytesMax = 65_536

/**
 * @param member - the member of the root log. That log records the checkpoints of groups, so witnesses cover them too.
 */
export function witnessMember(
  context: NodeContext,
  member: GroupMember,
  onFatal: (error: unknown) => void,
): { close(): Promise<void> } {
  const { clock, logger, selfId, metrics, findings } = context
  const { send, close } = witnessRequests()
  const client = new WitnessClient({
    settings: () => witnessSettings(context.config),
    log: () => {
      const { ledger, wholeTrail: trail, replica } = member
      return {
        origin: ledger.origin,
        clusterName: ledger.registry.genesis.name,
        setsFor: (size) => ledger.signers.setsFor(size),
        trail,
        witnessed: replica.witnessedReads.checkpoint,
      }
    },
    leader: () => {
      const { leaderId } = member.replicator.status()
      return leaderId === selfId ? 'self' : leaderId
    },
    noteOf: async (peer) => {
      const file = await member.trailOf(peer).file('checkpoint.witnessed')
      if (file === undefined || file.size > noteBytesMax) return undefined
      return Buffer.from(await file.read(0, file.size)).toString()
    },
    send,
    clock,
    logger,
    onFatal,
  })
  findings.add(() => client.problems())
  scrapedGauge(
    metrics.registry,
    'cipherlog_witnessed_size',
    'Size of the newest checkpoint that outside witnesses have signed; 0: none has, or there are none.',
    () => member.replica.witnessedReads.checkpoint.publishedSize,
  )
  let endTicks = clock.after(tickMs, tick)
  function tick(): void {
    const hasWitnesses = (context.config.witnesses ?? []).length > 0
    endTicks = clock.after(hasWitnesses ? tickMs : idleTickMs, tick)
    if (hasWitnesses) client.tick()
  }
  return {
    close: () => {
      endTicks()
      close()
      return client.stop()
    },
  }
}

/**
 * Sends requests to outside witnesses over HTTP, until `close` aborts them all. Any certificate is accepted, because the answers
 * are signed.
 */
export function witnessRequests(): { readonly send: SendToWitness; readonly close: () => void } {
  const agents = {
    http: new HttpAgent({ keepAlive: true }),
    https: new HttpsAgent({ keepAlive: true, rejectUnauthorized: false }),
  }
  const closing = new AbortController()
  return {
    async send(url, body) {
      const signal = AbortSignal.any([closing.signal, AbortSignal.timeout(answerMsMax)])
      const headers = { 'content-type': 'text/plain; charset=utf-8', 'content-length': Buffer.byteLength(body) }
      try {
        const target = new URL(`${url.replace(/\/+$/, '')}/add-checkpoint`)
        const request =
          target.protocol === 'https:'
            ? httpsRequest(target, { method: 'POST', headers, signal, agent: agents.https })
            : httpRequest(target, { method: 'POST', headers, signal, agent: agents.http })
        // After the headers, reading the body reports a failure. An error event without a listener would end the process.
        request.on('error', () => undefined)
        request.end(body)
        const [response] = (await once(request, 'response', { signal })) as [IncomingMessage]
        return { status: response.statusCode ?? 0, body: await textOf(response) }
      } catch (cause) {
        if (cause instanceof CipherlogError) throw cause
        const why = signal.aborted ? 'does not answer in time' : `cannot be reached (${(cause as Error).message})`
        const message = `The outside witness at ${url} ${why}; check that it is running, and check its address in node.toml.`
        throw new CipherlogError('ERR_WITNESS', message, { cause })
      }
    },
    close() {
      closing.abort()
      for (const agent of Object.values(agents)) agent.destroy()
    },
  }
}

async function textOf(response: IncomingMessage): Promise<string> {
  const chunks: Uint8Array[] = []
  let bytes = 0
  for await (const chunk of response as AsyncIterable<Uint8Array>) {
    bytes += chunk.length
    if (bytes > answerBytesMax) {
      throw new CipherlogError('ERR_WITNESS', `An outside witness answers with over ${answerBytesMax} bytes.`)
    }
    chunks.push(chunk)
  }
  return Buffer.concat(chunks).toString()
}
