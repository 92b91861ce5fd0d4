/**
 * The auditor without its user interface. It runs in a worker, and under Node in tests. All its results come from
 * `auditTrail`, which `cipherlog audit verify` also uses.
 *
 * A running audit yields every few milliseconds, so that the user can browse the records meanwhile.
 */
import { auditTrail, trailFiles, type AuditRemark, type TrailSource } from '@cipherlog/audit'
import { servedAgeMsMax } from '@cipherlog/audit/checkpoint-age'
import { fetchWhole, sourceError } from '@cipherlog/audit/fetch-file'
import { estimateHeadBytes, httpTrail } from '@cipherlog/audit/http-trail'
import { mirroredTrails } from '@cipherlog/audit/mirror'
import { trailsBeside, type TrailsBeside } from '@cipherlog/audit/trails-beside'
import { CipherlogError, InvariantViolation } from '@cipherlog/core'
import type { VerifyBeside } from '@cipherlog/crypto/signature'
import { splitOrigin, type TrustPolicy } from '@cipherlog/format'
import { noteBytesMax } from '@cipherlog/merkle/verify'
import type { ProofVerifier } from '@cipherlog/proof'
import { decodeTrustPolicy, encodeTrustPolicy } from '@cipherlog/registry'
import type { FoundTrails } from '@cipherlog/verify/evidence'
import { checkpointsIn, type EarlierCheckpoint } from '@cipherlog/verify/evidence/earlier'
import { BrowsedLogs } from './browsed-logs.ts'
import { look, trailsIn, type Companions, type Found } from './drop/look.ts'
import { ownFiles, type OwnFiles } from './drop/own-files.ts'
import { checkDisclosure, type CheckedDisclosure, type DisclosureDemands } from './disclosure/check.ts'
import { checkExport, failedExport, matchExport, type CheckedExport, type ExportRequest } from './export/check.ts'
import { claimedTrust } from './export/claimed-trust.ts'
import type { TrailStep } from './export/trail-step.ts'
import { checkReceipt, type CheckedReceipt } from './receipt-steps.ts'
import type { RowFilter } from './record-index.ts'
import type { AuditEnd, AuditEvent, AuditRequest, AuditThread, Progress, Selection } from './thread-api.ts'
import { TimeLeft } from './time-left.ts'
import { silenceHint } from './trail/address.ts'
import { trustIn, unknownCluster } from './trust-in.ts'
import type { EventDetails, EventFilter, EventPage, EventTable } from './viewer/event-table.ts'

/** How long the audit runs before it yields to pending calls. */
const breatheEveryMs = 25
const progressEveryMs = 100

export interface AuditorOptions {
  readonly emit: (event: AuditEvent) => void
  readonly verifier: () => Promise<ProofVerifier>
  /** Undefined if the browser cannot do it. */
  readonly signatures: () => Promise<VerifyBeside | undefined>
  readonly fetch: typeof fetch
  readonly now: () => number
  /** Yields, so that the worker can answer pending calls. */
  readonly breathe: () => Promise<void>
  readonly wait: (ms: number, signal: AbortSignal) => Promise<void>
}

/** Ends an audit from its progress function. */
class Stopped extends Error {}

interface Running {
  /** Settles when a paused audit may resume. */
  gate: PromiseWithResolvers<void> | undefined
  readonly abort: AbortController
  progress: Progress | undefined
}

export class Auditor implements AuditThread {
  readonly #options: AuditorOptions
  /** Undefined for a file that the browser could not open. */
  readonly #dropped = new Map<string, Blob | undefined>()
  #found: FoundTrails | undefined
  #running: Running | undefined
  #logs = new BrowsedLogs()
  /** The events of the last export, if it has passed its check. */
  #events: EventTable | undefined
  #verifier: Promise<ProofVerifier> | undefined
  #signatures: Promise<VerifyBeside | undefined> | undefined

  constructor(options: AuditorOptions) {
    this.#options = options
  }

  close(): void {
    this.stop()
    this.forgetFiles()
    this.#found = this.#events = undefined
    this.#logs = new BrowsedLogs()
  }

  forgetFiles(): void {
    this.#dropped.clear()
  }

  addFiles(files: readonly (readonly [path: string, file: Blob | undefined])[]): void {
    for (const [path, file] of files) this.#dropped.set(path, file)
  }

  async look(): Promise<Found> {
    const found = await trailsIn(this.#dropped)
    this.#found = found.trails ?? this.#found
    return look(this.#dropped, found)
  }

  ownFiles(files: Companions, policy: Uint8Array | undefined): OwnFiles {
    return ownFiles(files, policy && decodeTrustPolicy(policy))
  }

  async audit(request: AuditRequest): Promise<AuditEnd> {
    const { url, policy: given, filesOnly, acceptedGaps: gaps = [] } = request
    const { emit, now } = this.#options
    this.stop()
    const running: Running = { gate: undefined, abort: new AbortController(), progress: undefined }
    this.#running = running
    const start = now()
    const remarks: (AuditRemark & { kind: 'problem' | 'finding' })[] = []
    const logs = new BrowsedLogs()
    this.#logs = logs
    let policy = given ?? encodeTrustPolicy(trustIn(undefined))
    const finish = (how: Partial<AuditEnd>): AuditEnd => {
      if (this.#running === running) this.#running = undefined
      return {
        remarks,
        policy,
        logs: logs.summaries(),
        ms: now() - start,
        ...how,
      }
    }
    try {
      const { trail, olderGenerations, groups } = await this.#sourcesOf(url, running.abort.signal)
      if (given === undefined) policy = encodeTrustPolicy(trustIn(await fileIn(trail, 'policy-chain')))
      const trustPolicy = decodeTrustPolicy(policy)
      this.#verifier ??= this.#options.verifier()
      this.#signatures ??= this.#options.signatures()
      const signatures = await this.#signatures
      logs.open('', trail)
      for (const { generation, source } of olderGenerations) logs.open(`generation ${generation}`, source)
      for (const { id, source } of groups) logs.open(`group ${id}`, source)
      const report = await auditTrail(trail, {
        now: Date.now,
        trustPolicy,
        verifier: await this.#verifier,
        ...(signatures && { signatures }),
        earlier: earlierOf(request, trustPolicy),
        olderGenerations: olderGenerations.map(({ source }) => source),
        groups: groups.map(({ source }) => source),
        replay: !(filesOnly || gaps.includes('quarantine') || gaps.includes('dropped part')),
        acceptedLosses: request.acceptedLosses,
        allowMissingBodies: gaps.includes('bodies'),
        allowMissingGenerations: gaps.includes('generations'),
        allowMissingGroups: gaps.includes('groups'),
        ageMsMax: url === undefined || gaps.includes('stale') ? undefined : servedAgeMsMax,
        onLeaf: (leaf) => logs.add(leaf),
        onRemark: (kind, remark) => {
          remarks.push({ kind, ...remark })
          emit({ type: 'remark', kind, remark })
        },
        onProgress: this.#pacer(running),
      })
      const checkpoint = await noteOf(trail, report.treeSize)
      return finish({ report, ...(checkpoint === undefined ? {} : { checkpoint }) })
    } catch (error) {
      if (error instanceof Stopped || running.abort.signal.aborted) {
        return finish({ stoppedAt: running.progress ?? { step: 'files', done: 0, total: 0 } })
      }
      return finish({ failure: errorParts(error) })
    }
  }

  match(request: ExportRequest): Promise<CheckedExport | undefined> {
    const { file, policy } = request
    this.#events = undefined
    return this.#run(async (running) => {
      const trustPolicy = policy ? decodeTrustPolicy(policy) : await claimedTrust(file)
      const { checked, events } = await matchExport(request, { trustPolicy, onProgress: this.#pacer(running) })
      running.abort.signal.throwIfAborted()
      this.#events = events
      if (policy !== undefined) return checked
      return { ...checked, tone: 'warning', says: `${checked.says} ${unknownCluster(trustPolicy)}` }
    }, failedExport)
  }

  estimate(url: string): Promise<TrailStep | undefined> {
    return this.#run<TrailStep>(
      async ({ abort }) => {
        const { trail, olderGenerations, groups } = await this.#sourcesOf(url, abort.signal)
        const sources = [trail, ...[...olderGenerations, ...groups].map(({ source }) => source)]
        return { estimate: { url, bytes: await estimateHeadBytes(sources) } }
      },
      ({ message }) => ({ obstacle: { says: message } }),
    )
  }

  export(request: ExportRequest, isMatched = false): Promise<CheckedExport | undefined> {
    if (!isMatched) this.#events = undefined
    const onError = (error: ReturnType<typeof errorParts>): CheckedExport => {
      const failed = failedExport(error)
      if (!failed.isUndecided) this.#events = undefined
      return failed
    }
    return this.#run(async (running) => {
      const { trail, olderGenerations, groups } = await this.#sourcesOf(request.url, running.abort.signal)
      const signatures = await (this.#signatures ??= this.#options.signatures())
      const trustPolicy = request.policy
        ? decodeTrustPolicy(request.policy)
        : trustIn(await fileIn(trail, 'policy-chain'))
      const audit = {
        trustPolicy,
        verifier: await (this.#verifier ??= this.#options.verifier()),
        ...(signatures && { signatures }),
        earlier: earlierOf(request, trustPolicy),
        now: Date.now,
        olderGenerations: olderGenerations.map(({ source }) => source),
        groups: groups.map(({ source }) => source),
        onProgress: this.#pacer(running),
      }
      // A second copy of the events would double the memory.
      const isKept = isMatched && this.#events?.needsTrail !== true
      const limits = isKept ? { eventsMax: 0, bytesMax: 0 } : undefined
      const { checked, events } = await checkExport(request, trail, audit, limits, isKept ? this.#events : undefined)
      // A check may reach its end after it was stopped, and its events must not appear under the next file's verdict.
      running.abort.signal.throwIfAborted()
      if (!isKept) this.#events = events
      return checked
    }, onError)
  }

  /** Stops what is running, and runs `task`. Undefined if that is stopped in turn. */
  async #run<T>(
    task: (running: Running) => Promise<T>,
    onError: (error: ReturnType<typeof errorParts>) => T,
  ): Promise<T | undefined> {
    this.stop()
    const running: Running = { gate: undefined, abort: new AbortController(), progress: undefined }
    this.#running = running
    try {
      return await task(running)
    } catch (error) {
      return running.abort.signal.aborted ? undefined : onError(errorParts(error))
    } finally {
      if (this.#running === running) this.#running = undefined
    }
  }

  events(
    filter: EventFilter,
    from: number,
    isNewestFirst: boolean,
    columns?: readonly number[],
  ): EventPage | undefined {
    return this.#events?.page(filter, from, isNewestFirst, columns)
  }

  event(id: number): EventDetails | undefined {
    return this.#events?.details(id)
  }

  exportedFile(id: number): ReturnType<EventTable['file']> | undefined {
    return this.#events?.file(id)
  }

  eventsAsCsv(filter: EventFilter, caveat?: string): Blob | undefined {
    return this.#events?.csv(filter, caveat)
  }

  /** Called after every leaf. Mostly returns nothing, which is cheap. */
  #pacer(running: Running): (progress: Progress) => void | Promise<void> {
    const { emit, now, breathe } = this.#options
    const timeLeft = new TimeLeft()
    let [breathed, shown] = [now(), 0]
    return (progress) => {
      running.progress = progress
      const time = now()
      const { step, done, total, log } = progress
      if (time - shown >= progressEveryMs || done === total) {
        shown = time
        const msLeft = timeLeft.at(time, `${log} ${step}`, done, total)
        emit({ type: 'progress', ...progress, msLeft })
      }
      if (time - breathed < breatheEveryMs) return
      return breathe().then(async () => {
        while (running.gate !== undefined) {
          const pausedAt = now()
          await running.gate.promise
          timeLeft.paused(now() - pausedAt)
        }
        if (running.abort.signal.aborted) throw new Stopped()
        breathed = now()
      })
    }
  }

  pause(): void {
    if (this.#running !== undefined) this.#running.gate ??= Promise.withResolvers()
  }

  resume(): void {
    const gate = this.#running?.gate
    if (gate === undefined) return
    this.#running!.gate = undefined
    gate.resolve()
  }

  stop(): void {
    this.#running?.abort.abort()
    this.resume()
  }

  logs(): AuditEnd['logs'] {
    return this.#logs.summaries()
  }

  select(log: string, filter: RowFilter, leaf?: number): Selection {
    return this.#logs.select(log, filter, leaf)
  }

  rows(from: number, count: number): ReturnType<BrowsedLogs['rows']> {
    return this.#logs.rows(from, count)
  }

  details(row: number): ReturnType<BrowsedLogs['details']> {
    return this.#logs.details(row)
  }

  timeline(log: string, spans: number): ReturnType<BrowsedLogs['timeline']> {
    return this.#logs.timeline(log, spans)
  }

  leafAt(log: string, time: number): number {
    return this.#logs.leafAt(log, time)
  }

  receipt(bytes: Uint8Array, policy: Uint8Array | undefined, bundle?: Uint8Array): CheckedReceipt {
    return checkReceipt(bytes, policy && decodeTrustPolicy(policy), bundle)
  }

  disclosure(bytes: Uint8Array, policy: Uint8Array | undefined, demands: DisclosureDemands): CheckedDisclosure {
    return checkDisclosure(bytes, policy && decodeTrustPolicy(policy), demands)
  }

  /** A server that has not answered once is reported, instead of awaited. */
  async #sourcesOf(url: string | undefined, signal: AbortSignal): Promise<Sources> {
    if (url !== undefined) {
      const { emit, fetch, wait } = this.#options
      let needsAnswer = true
      const onSilence = (why: string | undefined): void => {
        if (needsAnswer && why !== undefined)
          throw sourceError(
            `${url} is unavailable (${why})${why === 'no answer' ? `. ${silenceHint(url).slice(0, -1)}` : ''}`,
          )
        needsAnswer = false
        emit({ type: 'silence', why })
      }
      const options = { fetch, wait, signal, onSilence }
      let folder = url.endsWith('/') ? url : `${url}/`
      const mirror = await mirroredTrails(folder, options)
      if (mirror !== undefined) return mirror
      // The commands take the bare address of a node too.
      let note = await fetchWhole(folder, 'checkpoint', noteBytesMax, options)
      if (note.status === 404 && URL.parse(folder)?.pathname === '/')
        note = await fetchWhole((folder += 'trail/'), 'checkpoint', noteBytesMax, options)
      if (/^\s*</.test(new TextDecoder().decode(note.bytes.subarray(0, 100))))
        throw sourceError(
          `${url} answers with a web page, such as a sign-in page, and not with a log. Check the address`,
        )
      const beside = await trailsBeside(folder, options, trustIn)
      return { ...beside, trail: httpTrail(folder, options) }
    }
    const { trail, olderGenerations = [], groups = [] } = this.#found ?? {}
    return {
      trail: trailFiles(trail?.files ?? new Map()),
      olderGenerations: olderGenerations.map(({ origin, files }) => ({
        generation: splitOrigin(origin!).generation,
        source: trailFiles(files),
      })),
      groups: groups.map(({ origin, files }) => ({ id: splitOrigin(origin!).group, source: trailFiles(files) })),
    }
  }
}

/** The parts of an error that are sent between threads. Anything but a `CipherlogError` is a bug in this software. */
export function errorParts(error: unknown): { readonly code: string; readonly message: string } {
  const known =
    error instanceof CipherlogError ? error : new InvariantViolation(`Internal error in the auditor: ${String(error)}`)
  return { code: known.code, message: known.message }
}

interface Sources extends TrailsBeside {
  readonly trail: TrailSource
}

/** @throws CipherlogError if a receipt or a disclosure is not valid. That says nothing about the trail. */
function earlierOf(
  { earlier, proofs = [] }: Pick<AuditRequest, 'earlier' | 'proofs'>,
  trustPolicy: TrustPolicy,
): EarlierCheckpoint[] {
  const proven = proofs.flatMap(({ name, bytes }) => {
    try {
      return checkpointsIn(bytes, trustPolicy)
    } catch (cause) {
      if (!(cause instanceof CipherlogError)) throw cause
      throw new CipherlogError(
        cause.code,
        `${name} is not valid, so no trail can be compared with it. ${cause.message}`,
      )
    }
  })
  return [...earlier, ...proven]
}

async function fileIn(trail: TrailSource, wanted: string): Promise<Uint8Array | undefined> {
  const file = (await trail.list()).find(({ path }) => path === wanted)
  return file?.bytes === undefined ? undefined : trail.read(wanted, 0, file.bytes)
}

/** The note with this size. The audit has verified it. */
async function noteOf(trail: TrailSource, treeSize: number): Promise<string | undefined> {
  for (const path of ['checkpoint', 'checkpoint.witnessed']) {
    const note = new TextDecoder().decode(await fileIn(trail, path))
    if (note.split('\n', 2)[1] === String(treeSize)) return note
  }
  return undefined
}
