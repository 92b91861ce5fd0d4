/** The parts of the SDK that need Node, under the import `#runtime`. Its twin for browsers is ../browser/runtime.ts. */
import { Readable } from 'node:stream'
import type { ProverPackage } from '../sums/prover.ts'
import type { Dial } from '../transport/connection.ts'
import type { DialOptions } from '../transport/rpc-connection.ts'
import type { TlsTrust } from './http2-session.ts'
import { nodeDial } from './node-connection.ts'

export { secretOfEnvironment } from './choose-cluster.ts'
export { fileMemory } from './file-memory.ts'
export { changeKeyringPassphrase, createKeyringFile, openKeyringFile } from './keyring-file.ts'

export function defaultDial(tls: TlsTrust | undefined, options: DialOptions): Dial {
  return nodeDial(tls ?? { kind: 'pinned' }, options)
}

/** The watches of one handle: half of the calls that a node serves at a time. */
export const watchesMax: number = 4096

/** Whether the runtime knows that a web stream has been read. Node's function takes those too, although its type does not. */
export const isDisturbed = (stream: object): boolean => Readable.isDisturbed(stream as Readable)

// These are loaded on first use, because most programs need none of them.
export const importClusterFolder = () => import('./cluster-folder.ts')
export const importSql = () => import('../views/local-view.ts')
export const importCeremonyTransfer = () => import('./ceremony-transfer.ts')
export const importProvingThreads = () => import('./proving-threads.ts')

/** To bundle a program without this optional package, esbuild needs the `catch`, and Next.js needs the comment. */
export const importProver = (): Promise<ProverPackage> =>
  import(/* turbopackOptional: true */ '@cipherlog/prover').catch((error: Error) => Promise.reject(error))
