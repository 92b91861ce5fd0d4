/**
 * The handle of `log.files` (docs/coding/files.md). It loads the rest of this folder at its first call, so that browsers
 * download that code only if they use files.
 */
import { checkOptions, type OptionKinds } from '@cipherlog/value/arguments'
import type { Value } from '@cipherlog/value/content'
import { callOptionKinds, type CallOptions } from '../model/deadline.ts'
import type { ResponseBody } from '../model/response-body.ts'
import type { ListOptions } from '../read/listing.ts'
import type { Read } from '../read/reader.ts'
import type { ValueOptions } from '../values/condition.ts'
import type { ExpiryOptions } from '../values/expiry.ts'
import type { Kv } from '../values/kv.ts'
import type { GetOptions } from '../values/kv-options.ts'
import type { Done } from '../write/done.ts'
import type { OrNone } from '../write/update-options.ts'
import { chunksOf } from './chunks.ts'
import type { FileStore } from './file-store.ts'
import type { FileHost } from './layout.ts'
import { requireUnread } from './unread-source.ts'

/**
 * The bytes of a file, at once or in chunks of any size. A `File` is a `Blob`, and a stream of Node.js is an iterable. Bytes or a `Blob`
 * of up to 256 KiB usually take one write, and a stream at least three. An exhausted generator is stored as an empty file.
 */
export type FileSource =
  | Uint8Array
  | ArrayBuffer
  | Blob
  | ReadableStream<Uint8Array>
  | Iterable<Uint8Array>
  | AsyncIterable<Uint8Array>

/**
 * `timeoutMs` applies to each step of the upload, and `expiresIn` counts from its start. A failed upload deletes its parts, and cannot be
 * resumed. After `ERR_OUTCOME_UNKNOWN`, compare the `sha256` of the stored file to learn whether it is the new one.
 */
export interface FilePutOptions extends CallOptions, ValueOptions, ExpiryOptions {
  /** A value of up to 64 KiB, such as a media type, which `get` and `list` return without reading the file. */
  readonly meta?: Exclude<Value, bigint> | object | undefined
  /** Called with the number of bytes that the log has accepted so far. */
  readonly onProgress?: ((bytes: number) => void) | undefined
}

export type FileGetOptions = Omit<GetOptions, 'at' | 'early'>

export type FileListOptions = Omit<ListOptions, 'allPartitions' | 'from' | 'to' | 'early'>

const listOptionKinds: OptionKinds<FileListOptions> = {
  ...callOptionKinds,
  linearizable: ['boolean'],
  confirmed: ['boolean'],
  prefix: ['string'],
  after: ['string'],
  limit: ['number'],
  onProblem: ['function'],
}

/** The result of an upload. Its position and its receipt are those of the record that holds the file's hash. */
export interface FileDone extends Pick<Done, 'position' | 'receipt'> {
  /** In bytes. */
  readonly size: number
  /** 64 hex digits, as `sha256sum` prints them. */
  readonly sha256: string
}

/** A file whose bytes have not been read yet. */
export interface StoredFile
  extends
    FileDone,
    Pick<Read, 'client' | 'writer' | 'logTime' | 'newest' | 'expiresAt' | 'subjectId' | 'by' | 'reason'> {
  readonly name: string
  readonly meta: Value | undefined
  /**
   * Yields the bytes. The last chunk comes only if the whole file has its hash, so discard the others after an error.
   * @throws CipherlogError `ERR_FILE_GONE` if the file is replaced, deleted or erased meanwhile, or expires;
   *   VerificationError `ERR_VERIFY_FILE`; otherwise as {@link Kv.get}.
   */
  stream<Expected = never>(options?: CallOptions): ResponseBody<Uint8Array, Expected>
  stream(options?: CallOptions): AsyncGenerator<Uint8Array>
}

export interface ListedFile extends StoredFile {
  /** Pass this as `after` to continue the list after this file. */
  readonly cursor: string
}

/** A handle for the files of a `kv` namespace. A file appears whole or not at all. */
export class Files {
  readonly namespace: string
  readonly partition: string | undefined
  readonly #host: FileHost
  readonly #scope: Kv

  constructor(host: FileHost, scope: Kv) {
    this.#host = host
    this.#scope = scope
    this.namespace = scope.namespace
    this.partition = scope.partition
  }

  /**
   * Stores a file of up to 1 TB, and replaces an earlier one with its subject and expiry. Both default to those of the schema.
   * @throws TypeError if the source is a stream that has been read.
   * @throws the error of the source; CipherlogError `ERR_FILE_ABANDONED`; RejectedError `ERR_REJECTED_CHANGED` if a condition
   *   does not hold; otherwise as `log.transaction`. Only after `ERR_OUTCOME_UNKNOWN` may the file have been stored.
   */
  async put(name: string, source: FileSource, options: OrNone<FilePutOptions> = {}): Promise<FileDone> {
    requireUnread(source)
    const rest = (async function* () {
      yield* chunksOf(source)
    })()
    // No source can wait for an import. Meanwhile a child process discards its unread output, `readline` emits lines to nobody,
    // `fetch` cancels an unlocked body, and a stream that fails ends the process.
    const first = rest.next()
    // The upload reports the error.
    first.catch(() => undefined)
    try {
      return await (await this.#store()).put(name, { source, first, rest }, options)
    } finally {
      // Only a failed upload leaves its source open. A source that stalls or fails must not hide that error.
      rest.return().catch(() => undefined)
    }
  }

  /** Looks a file up, and returns undefined if there is none. Options and errors are those of {@link Kv.get}. */
  async get(name: string, options: FileGetOptions = {}): Promise<StoredFile | undefined> {
    return (await this.#store()).get(name, options)
  }

  /** Yields the files of this handle's partition, as {@link Kv.list} yields values. */
  list(options: FileListOptions = {}): AsyncGenerator<ListedFile> {
    checkOptions('list', options, listOptionKinds)
    return this.#list(options)
  }

  async *#list(options: FileListOptions): AsyncGenerator<ListedFile> {
    yield* (await this.#store()).list(options)
  }

  /**
   * Deletes a file. Its bytes stay on the disks until the namespace's retention drops them.
   * @returns whether there was a file.
   */
  async delete(
    name: string,
    options: CallOptions & Pick<ValueOptions, 'ifPosition' | 'by' | 'reason'> = {},
  ): Promise<boolean> {
    return (await this.#store()).delete(name, options)
  }

  /**
   * Erases every file that a name ever had, and its unfinished uploads. Call it again after an error.
   * @returns the last erasure in each log, for `log.untilErased`.
   * @throws as {@link Kv.erase}.
   */
  async erase(name: string, options: CallOptions = {}): Promise<Done[]> {
    return (await this.#store()).erase(name, options)
  }

  /**
   * Deletes the parts that killed programs have left in any partition of the namespace. `put` does that too.
   * @returns the number of uploads whose parts it has deleted.
   */
  async sweep(options: CallOptions = {}): Promise<number> {
    return (await this.#store()).sweep(options)
  }

  async #store(): Promise<FileStore> {
    return new (await import('./file-store.ts')).FileStore(this.#host, this.#scope)
  }
}
