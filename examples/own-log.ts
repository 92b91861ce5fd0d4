/**
 * Sets up the log for an example: a cluster, by default of one node, which is created for this run with the commands that you would
 * type, and removed afterwards. If `CIPHERLOG_DIR` names the folder of a cluster, the example uses that cluster. Your own
 * application calls `Cipherlog.open()` instead.
 */
import { execFile } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { Cipherlog } from 'cipherlog'

const program = fileURLToPath(new URL('../dist/bin/cipherlog.js', import.meta.url))

export interface OwnLog extends AsyncDisposable {
  readonly log: Cipherlog
  /** The folder of the cluster. The example may store its own files there. */
  readonly folder: string
  readonly passphrase: string
  /** Runs `cipherlog …` for this log. @returns what it prints. */
  readonly cipherlog: (...args: string[]) => Promise<string>
}

/**
 * @param namespaces - the machine of each namespace, such as `{ customers: 'kv' }`.
 * @param setUp - runs further commands before the log is opened.
 */
export async function openOwnLog(
  namespaces: Readonly<Record<string, 'kv' | 'log' | 'counter'>>,
  setUp?: (own: Pick<OwnLog, 'cipherlog' | 'folder'>) => Promise<void>,
  nodes = 1,
): Promise<OwnLog> {
  const { CIPHERLOG_DIR: given, CIPHERLOG_PASSPHRASE: passphrase = randomUUID() } = process.env
  const folder = given ?? (await mkdtemp(join(tmpdir(), 'cipherlog-example-')))
  const env = { ...process.env, CIPHERLOG_DIR: folder, CIPHERLOG_PASSPHRASE: passphrase }
  const cipherlog = async (...args: string[]): Promise<string> =>
    (await promisify(execFile)(process.execPath, [program, ...args], { env })).stdout.trimEnd()

  await using scope = new AsyncDisposableStack()
  if (given === undefined) {
    scope.defer(() => rm(folder, { recursive: true, force: true }))
    // Only this mode accepts the keys that `circuits build` makes. Leave it out for real data.
    await cipherlog('up', '--detach', '--nodes', String(nodes), '--base-port', '0', '--mode', 'development')
    scope.defer(async () => void (await cipherlog('down')))
  }
  for (const [name, machine] of Object.entries(namespaces)) {
    await cipherlog('namespaces', 'create', name, '--machine', machine)
  }
  await setUp?.({ cipherlog, folder })
  const log = await Cipherlog.open(folder, { passphrase })
  scope.defer(() => log.close())
  const ends = scope.move()
  return { log, folder, passphrase, cipherlog, [Symbol.asyncDispose]: () => ends.disposeAsync() }
}
