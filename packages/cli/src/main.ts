/** The entry of `cipherlog`. Node caches only the code that it loads after the cache is enabled, so the program is imported late. */
import { useCompileCache } from '@cipherlog/common/compile-cache'

useCompileCache()
await import('./process.ts')
