/** For data from nodes and trails, whose faults another check reports. */
import { CipherlogError } from '@cipherlog/core'

/** Undefined if `read` finds its input invalid. Any other error is a bug, and is passed on. */
export function unlessInvalid<T>(read: () => T): T | undefined {
  try {
    return read()
  } catch (error) {
    if (error instanceof CipherlogError) return undefined
    throw error
  }
}
