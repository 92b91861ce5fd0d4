/** Every read takes a thread. */
export const readCached = (): number => 0
export const fillFromCache = (): boolean => false
