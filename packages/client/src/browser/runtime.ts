/** The twin of ../node/runtime.ts for runtimes without Node's modules. Files, threads and Groth16 proofs are refused. */
import { CipherlogError } from '@cipherlog/core'
import type * as node from '../node/runtime.ts'
import { fetchDial } from './fetch-connection.ts'

function needsNode(what: string, instead: string): CipherlogError {
  return new CipherlogError('ERR_UNSUPPORTED_RUNTIME', `${what} needs Node.js; in a browser, ${instead}.`)
}

const refuse = (what: string, instead: string) => (): Promise<never> => Promise.reject(needsNode(what, instead))

export const defaultDial: typeof node.defaultDial = (tls, options) => {
  if (tls?.kind === 'pinned') throw needsNode('Pinning TLS keys', 'leave out the option tls')
  return fetchDial(options)
}

/** `fetch` cannot open a second connection, and queues requests above the peer's limit of streams, which may be 100. */
export const watchesMax: typeof node.watchesMax = 96

export const secretOfEnvironment: typeof node.secretOfEnvironment = () => undefined

export const isDisturbed: typeof node.isDisturbed = () => false

export const fileMemory: typeof node.fileMemory = () => {
  throw needsNode('fileMemory()', 'use openBrowserStore()')
}
export const createKeyringFile: typeof node.createKeyringFile = refuse('A keyring file', 'use openBrowserStore()')
export const changeKeyringPassphrase: typeof node.changeKeyringPassphrase = refuse(
  'A keyring file',
  'use openBrowserStore()',
)
export const openKeyringFile: typeof node.openKeyringFile = createKeyringFile
export const importClusterFolder: typeof node.importClusterFolder = refuse(
  'A cluster folder',
  'use Cipherlog.connect() with openBrowserStore()',
)
export const importProvingThreads: typeof node.importProvingThreads = refuse('The option proofThreads', 'leave it out')
export const importSql: typeof node.importSql = refuse('A SQL view', 'use list() or find()')
export const importProver: typeof node.importProver = refuse('A Groth16 proof', 'use a counter with a circuit range-*')
export const importCeremonyTransfer: typeof node.importCeremonyTransfer = refuse(
  'A file of proving keys',
  'use a counter with a circuit range-*',
)
