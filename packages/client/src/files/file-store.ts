/** The methods of the `files` handle: checks their arguments, and turns manifests into results. */
import { PolicyError, type VerificationError } from '@cipherlog/core'
import { attributionsSince } from '@cipherlog/registry'
import { checkOptions, type OptionKinds } from '@cipherlog/value/arguments'
import { attributionIn, attributionKinds } from '@cipherlog/value/attribution'
import { checkedName, type Value } from '@cipherlog/value/content'
import { isManifest, type Manifest } from '@cipherlog/value/file-manifest'
import { checkMayWrite } from '../keys/identity.ts'
import { callOptionKinds, withDeadline, type CallOptions } from '../model/deadline.ts'
import { identityMissing, noResult } from '../model/errors.ts'
import type { Read } from '../read/reader.ts'
import { readWithDeadline } from '../transport/read-retries.ts'
import { valueOptionKinds, type ValueOptions } from '../values/condition.ts'
import { Kv } from '../values/kv.ts'
import { findNamespace, requireRules } from '../trust/namespaces.ts'
import type { Done } from '../write/done.ts'
import { replacingOptionKinds, type OrNone } from '../write/update-options.ts'
import { download, faultyFile } from './download.ts'
import type { FileDone, FileGetOptions, FileListOptions, FilePutOptions, ListedFile, StoredFile } from './files.ts'
import { housekeeping, Layout, type FileHost } from './layout.ts'
import { deleteParts, eraseFile, releaseParts, sweep } from './removal.ts'
import { checkSource } from './source.ts'
import { readManifest, Uploader, type StartedSource } from './upload.ts'
import { usedSources } from './unread-source.ts'
import { refuseAsText } from '../model/response-body.ts'

/** Lists download the `meta` of every file. The limit leaves room for the name and the partition. */
const metaBytesMax = (64 + 4) * 1024
const sweepIntervalMs = 600_000
/** An upload waits this long for its sweep. A killed upload can leave millions of parts. */
const sweepMsMax = 30_000
/** When each connection has last swept each namespace. Handles are too short-lived to remember that. */
const lastSweeps = new WeakMap<FileHost, Map<string, number>>()

const putOptionKinds: OptionKinds<FilePutOptions> = {
  ...callOptionKinds,
  ...valueOptionKinds,
  ...replacingOptionKinds,
  meta: ['object', 'string', 'number', 'boolean', 'null'],
  onProgress: ['function'],
}
const getOptionKinds: OptionKinds<FileGetOptions> = {
  ...callOptionKinds,
  linearizable: ['boolean'],
  confirmed: ['boolean'],
  replicas: ['string'],
}

export class FileStore {
  readonly #layout: Layout
  readonly #scope: Kv

  constructor(host: FileHost, scope: Kv) {
    this.#layout = new Layout(host, scope)
    this.#scope = scope
  }

  async put(name: string, source: StartedSource, given: OrNone<FilePutOptions>): Promise<FileDone> {
    checkOptions('put', given, putOptionKinds)
    checkSource(source.source)
    const { host, manifests } = this.#layout
    const file = { name: checkedName(name), value: given.meta as Value | undefined }
    const options = Kv.safeguardsOf(manifests).withDefaults('files', this.#scope, file, given)
    const { meta = null, timeoutMs, signal, onProgress: _, by: _by, reason: _reason, ...ofValue } = options
    const attribution = Kv.safeguardsOf(manifests).attributionOf(this.#scope, given)
    await readWithDeadline(host.replicas, options, async () => {
      await this.#checkNamespace()
      // Only the manifest has them, and that comes last.
      if (attribution !== undefined) await requireRules(host.view, attributionsSince, 'the options by and reason')
      await Kv.requireStated(this.#scope, options)
    })
    // This also refuses wrong names and options before the bytes are sent.
    const trial = manifests.toPut(name, { meta: meta as NonNullable<Manifest['meta']> }, ofValue)
    if (trial.content.length > metaBytesMax) {
      throw new RangeError('meta must not exceed 64 KiB; store the rest as a value or a file of its own')
    }
    await this.#sweepIfDue({ timeoutMs, signal })
    return new Uploader(this.#layout, name, options).run(source)
  }

  async get(name: string, options: FileGetOptions): Promise<StoredFile | undefined> {
    checkOptions('get', options, getOptionKinds)
    const read = await this.#layout.manifests.get(name, options)
    if (read === undefined) return void (await Kv.requireStated(this.#scope))
    if (!isManifest(read.value)) throw malformed(read)
    return this.#fileOf(name, read, read.value)
  }

  async *list(options: FileListOptions): AsyncGenerator<ListedFile> {
    const { prefix, linearizable, confirmed, onProblem, timeoutMs, signal } = options
    const ofList = { prefix, linearizable, confirmed, onProblem, timeoutMs, signal }
    let { after, limit } = options
    Kv.requirePartition(this.#scope)
    // A malformed manifest must not count towards the limit, because a short page looks like the last one.
    do {
      let skipped = 0
      for await (const read of this.#layout.manifests.list({ ...ofList, after, limit })) {
        const { name, value, cursor, position, client } = read
        after = cursor
        if (isManifest(value)) {
          yield { ...this.#fileOf(name, read, value), cursor }
          continue
        }
        if (onProblem === undefined) throw malformed(read)
        onProblem({ position, client, error: malformed(read) })
        skipped++
      }
      limit = limit === undefined ? 0 : skipped
    } while (limit > 0)
  }

  async delete(
    name: string,
    options: CallOptions & Pick<ValueOptions, 'ifPosition' | 'by' | 'reason'>,
  ): Promise<boolean> {
    checkOptions('delete', options, { ...callOptionKinds, ...attributionKinds, ifPosition: ['string'] })
    const layout = this.#layout
    const attribution = Kv.safeguardsOf(layout.manifests).attributionOf(this.#scope, options)
    await readWithDeadline(layout.host.replicas, options, () => Kv.requireStated(this.#scope))
    const ofCalls = { timeoutMs: options.timeoutMs, signal: options.signal }
    const { value } = await layout.host.transaction(async (tx) => {
      const old = (await readManifest(layout, tx, name, options))?.value
      // Any write makes the log check that the file is absent. A deletion of the name would store it without a subject.
      if (old === undefined) tx.delete(layout.loose, 'none', housekeeping)
      else tx.delete(layout.manifests, name, attribution)
      return { existed: old !== undefined, released: releaseParts(layout, tx, layout.fileOf(name), old) }
    }, ofCalls)
    // The file is deleted whether or not this succeeds, and a sweep deletes what is left.
    if (value.released !== undefined) await deleteParts(layout, value.released, ofCalls).catch(noResult)
    return value.existed
  }

  async erase(name: string, options: CallOptions): Promise<Done[]> {
    checkOptions('erase', options, callOptionKinds)
    await readWithDeadline(this.#layout.host.replicas, options, () => Kv.requireStated(this.#scope))
    return eraseFile(this.#layout, name, options)
  }

  sweep(options: CallOptions): Promise<number> {
    checkOptions('sweep', options, callOptionKinds)
    return sweep(this.#layout, options)
  }

  /** Without the right to delete, an upload would fail only at its end, and could not remove its parts. */
  async #checkNamespace(): Promise<void> {
    const { host, namespace } = this.#layout
    const { view, identity } = host
    await findNamespace(view, namespace, 'kv')
    if (identity === undefined) throw identityMissing()
    await checkMayWrite(identity, view)
    const operation = 'delete'
    const grant = await view.find(({ registry, batchRecord }) =>
      registry.grantFor(identity.client, namespace, operation, batchRecord.logTime),
    )
    if (grant !== undefined) return
    throw new PolicyError(
      'ERR_POLICY_GRANT',
      `Storing a file requires the rights to read, put and delete in ${namespace}, and this client may not delete there. Ask an operator for a grant.`,
      { details: { namespace, operation } },
    )
  }

  async #sweepIfDue(options: CallOptions): Promise<void> {
    const { host, namespace } = this.#layout
    const times = lastSweeps.get(host) ?? new Map<string, number>()
    const now = host.clock.monotonic()
    if (now - (times.get(namespace) ?? -Infinity) < sweepIntervalMs) return
    lastSweeps.set(host, times.set(namespace, now))
    // The leftovers of others must not fail this upload. The next sweep tries again, and `sweep()` reports the error.
    const { timeoutMs, signal } = options
    await withDeadline(host.clock, { timeoutMs: sweepMsMax, signal }, (deadline) =>
      sweep(this.#layout, { timeoutMs, signal: deadline!.signal }),
    ).catch(noResult)
  }

  #fileOf(name: string, read: Read, manifest: Manifest): StoredFile {
    const { position, client, writer, logTime, newest, expiresAt, subjectId } = read
    const { id, size, sha256, meta } = manifest
    return {
      name,
      size,
      sha256,
      meta,
      position,
      client,
      writer,
      logTime,
      newest,
      ...attributionIn(read),
      ...(expiresAt !== undefined && { expiresAt }),
      ...(subjectId !== undefined && { subjectId }),
      receipt: (options) => read.receipt(options),
      stream: (options: CallOptions = {}) => {
        checkOptions('stream', options, callOptionKinds)
        const parts = this.#layout.partsOf({ file: this.#layout.fileOf(name), id })
        async function* noted(): AsyncGenerator<Uint8Array> {
          usedSources.add(chunks)
          yield* download(parts, manifest, options)
        }
        const chunks = noted()
        return refuseAsText('file.stream()', chunks)
      },
    }
  }
}

function malformed({ position }: Read): VerificationError {
  return faultyFile(`Its manifest at ${position} is malformed`)
}
