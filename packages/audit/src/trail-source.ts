/**
 * Sources of a trail for an auditor: a copied folder, files in a browser, an archive.
 *
 * The audit trusts nothing in a source. It lists it once, reads only listed files, and asks for ranges. So neither a
 * large trail nor a hostile one has to fit into memory.
 */
import { CipherlogError } from '@cipherlog/core'

/** A file in the listing of a trail. */
export interface TrailFile {
  /** Relative to the trail's root, parts joined by `/`. */
  readonly path: string
  /**
   * Size of the file. Undefined if it is not a regular file (a link, a pipe) or not accessible: it is then never read.
   * From a source with `sizeOf`, undefined means that `sizeOf` is asked.
   */
  readonly bytes: number | undefined
  /**
   * Only in a listing with `runs`: this entry stands for `count` full tiles or packs with consecutive numbers, of which `path` is
   * the first. `sizeOf` gives the size of one of them, or undefined if it is missing.
   */
  readonly run?: { readonly count: number; readonly sizeOf: (path: string) => Promise<number | undefined> }
}

export interface TrailSource {
  /** The log may continue while it is read, so a file can be newer than the checkpoint. */
  readonly isLive?: boolean
  /**
   * Returns a new source for the present state of a log that may continue. If the audited checkpoint does not explain a body that
   * is zeros, the audit looks there for an erasure that came while it was reading.
   */
  reopen?(): Promise<TrailSource>
  /**
   * All files, in any order. With `runs`, the source may name many files by one entry, so that the list stays short for a trail of
   * any length. A file's own entry takes precedence over a run.
   * @throws {@link CipherlogError} `ERR_AUDIT_SOURCE` if there is nothing to audit.
   */
  list(options?: { readonly runs?: boolean }): Promise<readonly TrailFile[]>
  /**
   * For sources that know names before sizes, such as a web server. Asked for a file before it is read. Undefined: the
   * file is missing.
   */
  sizeOf?(path: string): Promise<number | undefined>
  /**
   * Exactly `length` bytes of a listed file, from `start`; the audit may keep them.
   * @throws {@link CipherlogError} `ERR_AUDIT_SOURCE` if they cannot be read.
   */
  read(path: string, start: number, length: number): Promise<Uint8Array>
}

/** Files by path: from a browser's `<input webkitdirectory>`, or bytes from an archive. */
export function trailFiles(files: ReadonlyMap<string, Blob | Uint8Array>): TrailSource {
  return {
    list: () =>
      Promise.resolve(
        [...files].map(([path, file]) => ({ path, bytes: file instanceof Uint8Array ? file.length : file.size })),
      ),
    async read(path, start, length) {
      const file = files.get(path)
      if (file === undefined) throw sourceError(path, 'is not there')
      if (file instanceof Uint8Array) return file.slice(start, start + length)
      try {
        return new Uint8Array(await file.slice(start, start + length).arrayBuffer())
      } catch (cause) {
        throw sourceError(path, 'cannot be read', cause)
      }
    },
  }
}

/** The error for a file that cannot be read as it was listed. */
export function sourceError(path: string, what: string, cause?: unknown): CipherlogError {
  return new CipherlogError('ERR_AUDIT_SOURCE', `${path} ${what}; copy the trail again and audit the copy.`, {
    cause,
    details: { path },
  })
}
