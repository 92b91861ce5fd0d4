/** A disk of its own for a folder: a file with a file system on a loop device. It can be filled, and made to hang. Needs root. */
import { spawnSync } from 'node:child_process'
import { mkdir, rename, rm, rmdir, statfs, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'

const sizeBytes = 3 * 1024 ** 3

function run(command: string, ...words: readonly string[]): void {
  const { status, stderr, error } = spawnSync(command, words, { encoding: 'utf8' })
  if (status !== 0) throw new Error(`${command} ${words.join(' ')}: ${error?.message ?? stderr.trim()}`)
}

export class OwnDisk {
  readonly folder: string
  readonly #image: string
  #isFrozen = false

  private constructor(folder: string, image: string) {
    this.folder = folder
    this.#image = image
  }

  /**
   * The folder's contents move to the new disk.
   * @param image - a file that does not exist yet; it takes only the space that is used.
   */
  static async mount(folder: string, image: string): Promise<OwnDisk> {
    await writeFile(image, '')
    await truncate(image, sizeBytes)
    run('mkfs.ext4', '-q', '-m', '0', image)
    await mkdir(folder, { recursive: true })
    const before = `${image}.before`
    await rename(folder, before)
    await mkdir(folder)
    run('mount', '-o', 'loop', image, folder)
    await rmdir(join(folder, 'lost+found'))
    run('cp', '-a', `${before}/.`, folder)
    await rm(before, { recursive: true })
    return new OwnDisk(folder, image)
  }

  get #filler(): string {
    return join(this.folder, '..filler')
  }

  /** Fills the disk until `leavingBytes` are free. The blocks are only reserved, so this takes no time. */
  async fill(leavingBytes: number): Promise<void> {
    const { bsize, bavail } = await statfs(this.folder)
    run('fallocate', '-l', String(bsize * bavail - leavingBytes), this.#filler)
  }

  async makeRoom(): Promise<void> {
    await rm(this.#filler, { force: true })
  }

  /** Every write waits from now on, until {@link thaw}. */
  freeze(): void {
    run('fsfreeze', '--freeze', this.folder)
    this.#isFrozen = true
  }

  thaw(): void {
    if (this.#isFrozen) run('fsfreeze', '--unfreeze', this.folder)
    this.#isFrozen = false
  }

  /** Call it once no process uses the disk. */
  async remove(): Promise<void> {
    this.thaw()
    run('umount', '--lazy', this.folder)
    await rm(this.#image)
  }
}
