/**
 * A log file that does not grow forever. When it is full it is renamed to `.1`, the older ones move up by one, and the
 * oldest is deleted. A program such as logrotate may move it away instead, and then calls {@link LogFile.reopen}.
 */
import { closeSync, fstatSync, openSync, realpathSync, renameSync, statSync, writeSync } from 'node:fs'
import { ConfigError } from '../config-error.ts'

/** Default size at which a log file is rotated. */
export const logFileBytesMax = 67_108_864
/** The number of rotated files that are kept. */
const olderFilesMax = 4

export class LogFile {
  readonly #path: string
  readonly #bytesMax: number
  #file: number
  #bytes = 0

  /** @throws ConfigError if the file cannot be written. */
  constructor(path: string, bytesMax: number = logFileBytesMax) {
    this.#path = path
    this.#bytesMax = bytesMax
    try {
      this.#file = this.#open()
    } catch (cause) {
      const problem = `${path} cannot be written (${(cause as NodeJS.ErrnoException).code})`
      throw new ConfigError('', 'log.file', problem, cause)
    }
  }

  /** Never throws: a node keeps running without its log. Lines that the disk does not take go to standard error. */
  write(line: string): void {
    const bytes = Buffer.byteLength(line)
    try {
      if (this.#bytes > 0 && this.#bytes + bytes > this.#bytesMax) this.#rotate()
      writeSync(this.#file, line)
      this.#bytes += bytes
    } catch {
      process.stderr.write(line)
    }
  }

  /** Opens the path again, and creates the file if it was moved away. */
  reopen(): void {
    const before = this.#file
    this.#file = this.#open()
    closeSync(before)
  }

  #open(): number {
    const file = openSync(this.#path, 'a', 0o600)
    this.#bytes = fstatSync(file).size
    return file
  }

  #rotate(): void {
    // The file is missing if it was moved away, or if it could not be reopened. The older files then keep their names.
    if (statSync(this.#path, { throwIfNoEntry: false })?.isFile() === true) shiftFiles(realpathSync(this.#path))
    this.reopen()
  }
}

/** @param path - no symbolic link, because that would be moved instead of its file. */
function shiftFiles(path: string): void {
  for (let number = olderFilesMax; number > 0; number--) {
    try {
      renameSync(number === 1 ? path : `${path}.${number - 1}`, `${path}.${number}`)
    } catch (error) {
      // This older file does not exist yet.
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
    }
  }
}
