/**
 * What the operator keeps away from the machines: a copy of the keyring, and perhaps a recovery kit. The operator does as told and
 * no more, so the copy is renewed only when a command, a warning or the manual asks for it.
 */
import { copyFileSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { clusterFiles } from '@cipherlog/cluster'
import { firstKeyringOf, type Cluster } from './world/cluster.ts'

export class Safe {
  /** The file of the kit, once the operator has made one. */
  kit: string | undefined
  readonly folder: string
  readonly #cluster: Cluster

  constructor(cluster: Cluster, folder: string) {
    this.#cluster = cluster
    this.folder = folder
    mkdirSync(folder)
    this.renew()
    cluster.onOutput = (text, directory) => {
      if (directory === cluster.directory && text.includes('only copy')) this.renew()
    }
  }

  readonly heed = ({ code }: { readonly code: string }): void => {
    if (code === 'only-copy') this.renew()
  }

  renew(): void {
    this.#copy(this.#cluster.directory, this.folder)
  }

  /** After its theft the keyring has a new reader, so this backup is that reader's first. */
  renewFirst(): void {
    this.renew()
    copyFileSync(join(this.folder, clusterFiles.keyring), firstKeyringOf(this.#cluster.directory))
  }

  /** Replaces the keyring with the copy. No program may be running. */
  putBack(): void {
    this.#copy(this.folder, this.#cluster.directory)
  }

  #copy(from: string, to: string): void {
    copyFileSync(join(from, clusterFiles.keyring), join(to, clusterFiles.keyring))
  }
}
