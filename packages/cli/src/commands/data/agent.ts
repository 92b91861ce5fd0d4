/** `cipherlog agent`: offers the log to programs in other languages. */
import { once } from 'node:events'
import { join, resolve } from 'node:path'
import { UsageError } from '@cipherlog/common/exit-codes'
import { readText } from '@cipherlog/common/files'
import type { Credentials } from '@cipherlog/services/agent/credentials'
import { collect, integer, acceptLossHelp } from '../../arguments/arguments.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import { liveProfile, sidecarSecret } from '../../session/session.ts'
import { printError } from '../../terminal/output.ts'
import { columnHelp, columnOptionsOf, misfitsHelp, searchHelp } from './sql-columns.ts'

interface AgentFlags {
  readonly socket?: string
  readonly port?: number
  readonly tokenFile?: string
  readonly sql?: readonly string[]
  readonly sqlColumn?: readonly string[]
  readonly sqlSearch?: readonly string[]
  readonly sqlFile?: string
  readonly sqlExpiryRewrite?: number
  readonly sqlSchema?: string
  readonly sqlTimeout?: number
  readonly sqlSkipUnreadable?: true
  readonly sqlKeepMisfits?: true
  readonly acceptLoss?: readonly string[]
}

/** Less than the 30 seconds after which Kubernetes kills a container. */
const graceMs = 20_000

export function addAgent(program: CliCommand): void {
  program
    .command('agent')
    .summary('serve plain HTTP and JSON to a local program')
    .description(
      'hold the keys of this folder or of $CIPHERLOG_SECRET, and serve plain HTTP and JSON to a local program, until Ctrl-C',
    )
    .option(
      '--socket <path>',
      'the Unix socket, which only its owner can use; default: agent.sock in the cluster directory',
    )
    .option('--port <port>', 'listen on this port of 127.0.0.1 instead; requires --token-file', integer(0, 65_535))
    .option('--token-file <file>', 'callers must send the token in this file as `Authorization: Bearer TOKEN`')
    .option('--sql <namespace>', 'serve SQL queries on a copy of this namespace; repeatable', collect)
    .option('--sql-column <column>', columnHelp, collect)
    .option('--sql-search <column>', searchHelp, collect)
    .option('--sql-file <file>', 'keep that copy in this file, which is not encrypted; default: in memory')
    .option(
      '--sql-expiry-rewrite <seconds>',
      'rewrite that file for expired values at most once in this time; default: 0',
      integer(0, 604_800),
    )
    .option('--sql-schema <file>', 'a file of SQL statements that create indexes and views')
    .option('--sql-timeout <seconds>', 'end a query that runs longer; default: 10', integer(1, 3600))
    .option(
      '--sql-skip-unreadable',
      'leave out the records that cannot be opened or do not fit a column, with a warning for each',
    )
    .option('--sql-keep-misfits', misfitsHelp)
    .option('--accept-loss <position>', `with --sql: ${acceptLossHelp}`, collect)
    .handle(async (context, flags: AgentFlags) => {
      const { socket, port, tokenFile } = flags
      const { output, directory } = context
      if (port !== undefined && socket !== undefined) throw new UsageError('Give --socket or --port, not both.')
      if (port !== undefined && tokenFile === undefined)
        throw new UsageError(
          `Every user of this machine can reach a port, so --port requires --token-file. ${howToMake}`,
        )
      const token = tokenFile === undefined ? undefined : await readToken(tokenFile)
      if ((await sidecarSecret(context)) !== undefined && (socket ?? port) === undefined)
        throw new UsageError(
          'With CIPHERLOG_SECRET there is no cluster directory for the socket. Give --socket or --port.',
        )
      const [{ Agent }, { listenOnPort, listenOnSocket }, { MemoryGuard }, { connectorOf }] = await Promise.all([
        import('@cipherlog/services/agent/agent'),
        import('@cipherlog/services/agent/listen'),
        import('@cipherlog/services/agent/memory-guard'),
        import('@cipherlog/services/agent/credentials'),
      ])
      const onError = (error: unknown) => printError(error, output.json, context)
      const credentials = await credentialsOf(context)
      const sql = await viewOf(context, credentials, flags)
      const agent = await Agent.start({
        connect: await connectorOf(credentials),
        sql,
        memory: new MemoryGuard(),
        token,
        onError,
      })
      try {
        await sql?.start()
        const stop = context.stopSignal()
        if (port === undefined) {
          const path = resolve(socket ?? join(directory, 'agent.sock'))
          await listenOnSocket(agent.server, path)
          output.result({ socket: path }, `listening on ${path}`)
        } else {
          const url = await listenOnPort(agent.server, port)
          output.result({ url }, `listening on ${url}`)
        }
        if (!stop.aborted) await once(stop, 'abort')
      } finally {
        await agent.stop(graceMs).finally(() => sql?.close())
      }
    })
}

async function credentialsOf(context: Context): Promise<Credentials> {
  const secret = await sidecarSecret(context)
  if (secret !== undefined) return { secret }
  // A wrong folder is reported before the prompt.
  await liveProfile(context)
  return { directory: context.directory, passphrase: await context.passphrase() }
}

/** The view that the flags ask for. It is not started yet. */
async function viewOf(context: Context, credentials: Credentials, flags: AgentFlags) {
  const { sql: namespaces, sqlFile: file, sqlSchema, sqlExpiryRewrite, sqlTimeout = 10 } = flags
  if (namespaces === undefined) return undefined
  const { output } = context
  const { ViewProcess } = await import('@cipherlog/services/agent/sql/view-process')
  const schema = sqlSchema === undefined ? undefined : await readText(sqlSchema)
  const { columns, search } = columnOptionsOf(namespaces, flags.sqlColumn, flags.sqlSearch)
  const expiryRewriteMs = sqlExpiryRewrite && sqlExpiryRewrite * 1000
  const options = { file, expiryRewriteMs, columns, search, schema, acceptedLosses: flags.acceptLoss }
  return new ViewProcess({
    settings: {
      credentials,
      namespaces,
      options,
      tolerance: { skipUnreadable: flags.sqlSkipUnreadable, keepMisfits: flags.sqlKeepMisfits },
    },
    queryMsMax: sqlTimeout * 1000,
    onWarning(message) {
      output.warn(message)
      output.flush()
    },
    onError: (error) => printError(error, output.json, context),
  })
}

const howToMake = 'Make one with `(umask 077; openssl rand -hex 32 > agent.token)`.'

async function readToken(file: string): Promise<string> {
  const token = (await readText(file)).trim()
  if (/^[\x21-\x7e]{20,1024}$/.test(token)) return token
  throw new UsageError(`${file} must hold one token of 20 to 1,024 ASCII characters, without spaces. ${howToMake}`)
}
