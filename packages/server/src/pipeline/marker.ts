/** A marker holds one small value that outlives a restart, and is replaced as a whole. */
export interface Marker<T> {
  read(): T | undefined
  /** The value is durable when the promise resolves. */
  write(value: T): Promise<void>
}

/** For replicas that do not outlive their process. */
export function inMemoryMarker<T>(): Marker<T> {
  let current: T | undefined
  return {
    read: () => current,
    write(value) {
      current = value
      return Promise.resolve()
    },
  }
}
