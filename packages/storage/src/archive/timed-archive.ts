/**
 * Time limits for an archive in a folder. A call to a mount that hangs cannot be canceled, and occupies one of the four
 * threads that Node has for all files, including the write-ahead log.
 *
 * Invariant: at most one read and one change are under way on a mount. So a late change never overtakes a later one.
 */
import { Semaphore, type TimedClock } from '@cipherlog/core'
import { answered, type Archive } from './archive.ts'

const answerMsMax = 10_000
/** A transfer gets more time, as if the mount had this speed. */
const bytesPerMsMin = 300

/** Runs one call at a time. While a call is overdue, all others fail at once. */
class Lane {
  isOverdue = false
  readonly #semaphore = new Semaphore(1)
  readonly #clock: Pick<TimedClock, 'after'>

  constructor(clock: Pick<TimedClock, 'after'>) {
    this.#clock = clock
  }

  run<T>(name: string, bytes: number, call: () => Promise<T>): Promise<T> {
    const late = () => answered<T>(name, () => Promise.reject(new Error('no answer came in time')))
    return this.#semaphore.take(() => {
      if (this.isOverdue) return late()
      return new Promise<T>((resolve, reject) => {
        const cancel = this.#clock.after(answerMsMax + bytes / bytesPerMsMin, () => {
          this.isOverdue = true
          resolve(late())
        })
        call()
          .finally(() => {
            cancel()
            this.isOverdue = false
          })
          .then(resolve, reject)
      })
    })
  }
}

/** Returns a function that limits an archive. All archives that pass through it count as being on one mount. */
export function timedMount(clock: Pick<TimedClock, 'after'>): (archive: Archive, name: string) => Archive {
  const [reads, changes] = [new Lane(clock), new Lane(clock)]
  return (archive, name) => ({
    size: (path) => reads.run(name, 0, () => archive.size(path)),
    read: (path, start, length) => reads.run(name, length, () => archive.read(path, start, length)),
    write: (path, size, piece) =>
      changes.run(name, size, () =>
        // A caller that has given up has closed the file from which the pieces come.
        archive.write(path, size, (start, length) =>
          changes.isOverdue ? Promise.reject(new Error('the write was given up')) : piece(start, length),
        ),
      ),
    remove: (path) => changes.run(name, 0, () => archive.remove(path)),
  })
}
