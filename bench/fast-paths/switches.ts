/**
 * How each fast path of docs/internals/design.md "Fast paths" is switched off, without a switch for it in the product.
 */
import { existsSync } from 'node:fs'

/** A module below `packages/`, and its twin. */
type Replacement = readonly [module: string, twin: string]

export interface FastPath {
  readonly name: string
  /** Gets do not run its code. */
  readonly isForPutsOnly?: boolean
  readonly inClient?: Replacement
  readonly inNodes?: Replacement
  /** A setting of the nodes, as an environment variable. */
  readonly setting?: string
}

const inBoth = (...replacement: Replacement) => ({ inClient: replacement, inNodes: replacement })

export const fastPathList: readonly FastPath[] = [
  { name: 'none' },
  { name: 'native-sealing', inClient: ['crypto/src/seal/native.ts', './twins/native-sealing.ts'] },
  { name: 'native-sha256', ...inBoth('crypto/src/hash/sha256-node.ts', './twins/native-sha256.ts') },
  { name: 'node-tables', setting: 'CIPHERLOG_TUNING_SIGNATURE_TABLE_BYTES_MAX=0' },
  { name: 'cached-reads', inNodes: ['storage/src/disk/cached-reads.ts', './twins/cached-reads.ts'] },
  { name: 'compiled-records', ...inBoth('core/src/compiled-record.ts', './twins/compiled-records.ts') },
  {
    name: 'head-templates',
    isForPutsOnly: true,
    inClient: ['client/src/write/head-template.ts', './twins/head-templates.ts'],
  },
  {
    name: 'direct-streams',
    inClient: ['api/src/index.ts', './twins/generated-messages.ts'],
    inNodes: ['api/src/index.ts', './twins/general-streams.ts'],
  },
  { name: 'plain-values', inClient: ['value/src/content.ts', './twins/plain-values.ts'] },
  { name: 'recent-keys', inClient: ['client/src/trust/recent-keys.ts', './twins/recent-keys.ts'] },
  { name: 'transient-map', ...inBoth('core/src/transient-map.ts', './twins/transient-map.ts') },
]

/** The flag of Node that makes these replacements. @throws if a module has moved, because its path would stay on. */
export function importFlag(replacements: readonly Replacement[]): string {
  const hook = new URL('./replace-modules.ts', import.meta.url)
  for (const [module, twin] of replacements) {
    const url = new URL(`../../packages/${module}`, import.meta.url)
    if (!existsSync(url)) throw new Error(`packages/${module} does not exist; correct bench/fast-paths/switches.ts`)
    hook.searchParams.set(url.href, new URL(twin, import.meta.url).href)
  }
  return `--import=${hook.href}`
}
