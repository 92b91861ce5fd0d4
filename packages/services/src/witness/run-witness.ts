/** Runs the witness of a folder: reads its key and logs, and listens. */
import { once } from 'node:events'
import type { Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { CipherlogError, type Clock } from '@cipherlog/core'
import { withLock } from '@cipherlog/core/lock'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import { cosignatureKeyType, formatVkey } from '@cipherlog/merkle/verify'
import { formatSplitView } from '@cipherlog/registry'
import { createWitnessServer } from './serve.ts'
import { keepEvidence, KnownLogs, readWitnessKey, signedNotes } from './witness-folder.ts'
import { Witness } from './witness.ts'

export interface WitnessHost {
  readonly clock: Pick<Clock, 'now'>
  /** Throws if another process has taken the folder over. */
  readonly requireHeld?: () => void
  /** For the operator of the witness. */
  readonly warn: (text: string) => void
  /** Called once for each log that has signed two histories, with the file that holds the evidence. */
  readonly onSplitView: (origin: string, file: string) => void
}

export interface RunningWitness {
  readonly vkey: string
  /** Base URL. */
  readonly url: string
  readonly origins: () => readonly string[]
  readonly server: Server
}

/** @throws CipherlogError `ERR_FILE`, `ERR_LISTEN_ADDRESS_IN_USE`, `ERR_LISTEN_FAILED` */
export async function runWitness(
  folder: string,
  address: { readonly host: string; readonly port: number },
  { clock, requireHeld, warn, onSplitView }: WitnessHost,
): Promise<RunningWitness> {
  const { name, secretKey } = await readWitnessKey(folder)
  const key = { name, type: cosignatureKeyType, publicKey: publicKeyOf(secretKey) } as const
  const logs = new KnownLogs(folder)
  await logs.reload()
  const origins = (): string[] => [...new Set(logs.keys.map((log) => log.name))]
  const onError = (error: unknown): void => warn(error instanceof Error ? error.message : String(error))
  const witness = new Witness({
    name,
    secretKey,
    logs: () => logs.keys,
    store: signedNotes(folder, key, requireHeld),
    clock,
    onSplitView: (origin, [before, offered]) => {
      const logKeys = logs.keys.filter((log) => log.name === origin).map(formatVkey)
      const evidence = formatSplitView({ views: [{ checkpoint: before }, { checkpoint: offered }], logKeys })
      keepEvidence(folder, origin, evidence)
        .then((file) => {
          if (file !== undefined) onSplitView(origin, file)
        })
        .catch(onError)
    },
  })
  const refresh = async (): Promise<void> => {
    try {
      if (await logs.reload()) warn(`Signs for ${origins().length} logs now.`)
    } catch (error) {
      if (!(error instanceof CipherlogError)) throw error
      warn(`${error.message} The logs stay as they were.`)
    }
  }
  const server = createWitnessServer({ witness, refresh, origins, onError })
  server.listen(address.port, address.host)
  try {
    await once(server, 'listening')
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException
    const what = `Cannot listen on ${address.host}:${address.port}: ${message}; choose another address with --listen.`
    if (code === 'EADDRINUSE') throw new CipherlogError('ERR_LISTEN_ADDRESS_IN_USE', what, { cause })
    throw new CipherlogError('ERR_LISTEN_FAILED', what, { cause })
  }
  const { address: host, port, family } = server.address() as AddressInfo
  return { vkey: formatVkey(key), url: `http://${family === 'IPv6' ? `[${host}]` : host}:${port}`, origins, server }
}

/** Runs a witness until `use` has ended. It locks the folder, because two processes could sign two histories. */
export function withWitness(
  folder: string,
  address: { readonly host: string; readonly port: number },
  host: Omit<WitnessHost, 'requireHeld'>,
  use: (witness: RunningWitness) => Promise<void>,
): Promise<void> {
  return withLock(join(folder, 'lock'), async (requireHeld) => {
    const witness = await runWitness(folder, address, { ...host, requireHeld })
    await use(witness)
    witness.server.close()
    witness.server.closeAllConnections()
  })
}
