/** Keeps the bundles of a large export in working files, so that each is transferred once and memory stays flat. */
import type { BundleStore } from '@cipherlog/client'
import { Semaphore } from '@cipherlog/core'
import { withScratchTables } from '@cipherlog/storage'

export function withBundleStore<T>(use: (store: BundleStore) => Promise<T>): Promise<T> {
  return withScratchTables(async (tables) => {
    const [table, writing] = [tables.create(), new Semaphore(1)]
    let isOpen = true
    const put: BundleStore['put'] = (pairs) =>
      writing.take(async () => {
        if (!isOpen) return
        for (const [key, value] of pairs) table.put(key, value)
        await tables.settle()
      })
    try {
      return await use({ get: (key) => table.get(key), put })
    } finally {
      // A page that was read ahead must not write while the tables are removed.
      await writing.take(() => Promise.resolve((isOpen = false)))
    }
  })
}
