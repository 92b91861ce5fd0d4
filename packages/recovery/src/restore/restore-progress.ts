/** Adds up the passes of a restore over all logs, so that the time which remains is that of the whole. */
import { join } from 'node:path'
import type { AuditProgress } from '@cipherlog/audit'
import { errorCode } from '@cipherlog/core'
import { trailsIn } from '@cipherlog/storage/backup-folder'
import { checkpointOfTrail } from './changes-since.ts'
import type { RestoreOptions } from './restore-cluster.ts'

/** The check of a leaf's files takes this share of the time of its replay. */
const filesShare = 0.15
const passes = { audit: 1 + filesShare, 'rescue and audit': 2 + filesShare, unknown: 0 }

export class RestoreProgress {
  readonly #total: number
  readonly #show: RestoreOptions['onProgress']
  #done = 0
  #last = { name: '', done: 0 }

  private constructor(total: number, show: RestoreOptions['onProgress']) {
    this.#total = total
    this.#show = show
  }

  /** @param kind - `unknown`: each log gets its own bar, because the bases that will be used are not known yet. */
  static async of({ sources, onProgress }: RestoreOptions, kind: keyof typeof passes): Promise<RestoreProgress> {
    const sizes = new Map<string, number>()
    for (const { folder } of sources) {
      for (const { name } of await trailsIn(folder)) {
        const { origin, size } = await checkpointOfTrail(join(folder, name)).catch((error: NodeJS.ErrnoException) => {
          // The restore itself reports a checkpoint that it misses.
          if (errorCode(error) === undefined && error.syscall === undefined) throw error
          return { origin: '', size: 0 }
        })
        sizes.set(origin, Math.max(size, sizes.get(origin) ?? 0))
      }
    }
    return new RestoreProgress(passes[kind] * [...sizes.values()].reduce((sum, size) => sum + size, 0), onProgress)
  }

  of(pass: string): (progress: AuditProgress) => void {
    return (progress) => {
      if (this.#total === 0) return this.#show({ ...progress, step: `replay ${progress.log ?? ''}` })
      const { step, log, done } = progress
      const name = `${pass} ${step} ${log}`
      const added = done - (name === this.#last.name && done >= this.#last.done ? this.#last.done : 0)
      this.#done += step === 'replay' ? added : filesShare * added
      this.#last = { name, done }
      // A rescue may have to begin again, so the estimate can be too low.
      this.#show({
        step: 'replay',
        done: Math.floor(this.#done),
        total: Math.ceil(Math.max(this.#total, this.#done + 1)),
      })
    }
  }
}
