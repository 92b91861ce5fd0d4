/**
 * Connects for one command and closes afterwards. Only commands that need the SDK load it, so that help and usage
 * errors appear at once.
 */
import { join } from 'node:path'
import type { Cipherlog, MissingKey } from '@cipherlog/client'
import { chooseCluster } from '@cipherlog/client/choose-cluster'
import { readProfile, type Profile } from '@cipherlog/client/profile'
import type { ConnectAsOptions, GuestOptions } from '@cipherlog/cluster/connect'
import { anyRegistryAge } from '@cipherlog/cluster/registry-age'
import { asUsageError } from '@cipherlog/common/exit-codes'
import { writeNew } from '@cipherlog/common/files'
import { withLock } from '@cipherlog/core/lock'
import type { Operator, Warning } from '@cipherlog/operator'
import { warnOnce } from '../terminal/output.ts'
import { CommandEnded, type Context } from './context.ts'

/** The command that writes the client's memory holds this lock. */
export const lockFile = ({ directory }: Context): string => join(directory, 'me.lock')

/** The profile for a command that will connect. A node that runs on demand is started first, and held until the command ends. */
export async function liveProfile({ directory, output }: Pick<Context, 'directory' | 'output'>): Promise<Profile> {
  const { holdNode } = await import('@cipherlog/cluster/local/hold-node')
  if (!holds.has(output))
    holds.set(
      output,
      holdNode(directory, (text) => output.warn(text)),
    )
  await holds.get(output)
  return readProfile(directory)
}

/** Each command has one output. */
const holds = new WeakMap<Context['output'], Promise<unknown>>()

/** Prompts for the passphrase and connects as the client of the cluster directory. One such command runs at a time. */
export async function withLog<T>(
  context: Context,
  use: (log: Cipherlog) => Promise<T>,
  { endpoints, memory, readOnly, registryMaxAgeMs, proofThreads }: ConnectAsOptions = {},
): Promise<T> {
  const profile = await liveProfile(context)
  const passphrase = await context.passphrase()
  const { connectAs } = await import('@cipherlog/cluster/connect')
  const onKeyMissing = ({ message }: MissingKey): void => context.output.warn(message)
  const options = { endpoints, memory, readOnly, registryMaxAgeMs, proofThreads, onKeyMissing }
  context.output.progress('Connecting …')
  return withLock(lockFile(context), async () =>
    using(await connectAs(profile, passphrase, options), async (log) => {
      context.output.progress('Waiting for the log …')
      const result = await use(log)
      // A saved content key saves the next command a new envelope.
      if (log.keyring.unsaved && readOnly !== true) await log.keyring.save()
      return result
    }),
  )
}

/** @param warn - prints a warning, unless a call of the operator has done so. */
type OperatorWork<T> = (operator: Operator, log: Cipherlog, warn: (warning: Warning) => void) => Promise<T>

/**
 * Connects as a key operator, whose keys are in the same keyring. With `--request` nothing is sent: the signing request
 * is written to that file.
 * @param signer - who signs such a request.
 * @throws CommandEnded with `--request`, once the file is written.
 */
export function withOperator<T>(
  context: Context,
  use: OperatorWork<T>,
  signer: 'operator' | 'recovery' = 'operator',
): Promise<T> {
  const { requestFile, output } = context
  return withLog(context, async (log) => {
    const { Operator } = await import('@cipherlog/operator')
    const warn = warnOnce(output)
    const onWarning = ({ code, message }: Warning): void => {
      // `namespaces keep` names replicated machines in its question.
      if (code === 'machine-needs-snapshot') return
      // The result of `kit create` lists the gaps itself.
      if (code !== 'kit-incomplete' || requestFile !== undefined) warn(message)
    }
    const operator = new Operator(log, { onWarning })
    const { keyringFile } = await readProfile(context.directory)
    const useAndWarn = (outer: Operator) => Operator.asOneCall(outer, keyringFile, (each) => use(each, log, onWarning))
    if (requestFile === undefined) return useAndWarn(operator)
    const request = await operator.draft(useAndWarn, { byRecovery: signer === 'recovery' })
    await writeNew(requestFile, request)
    output.result(
      { request: requestFile },
      `Nothing was sent. Have ${signer === 'operator' ? 'operators' : 'the holders of recovery keys'} sign: \`cipherlog operators sign ${requestFile}\``,
    )
    throw new CommandEnded()
  })
}

/**
 * As {@link withOperator}, for a command that changes clients, grants, operators or keysets. It ends with a warning for each
 * difference between the keys and the grants.
 */
export function changeAccess<T>(context: Context, use: OperatorWork<T>, signer?: 'operator' | 'recovery'): Promise<T> {
  const useAndWarn: OperatorWork<T> = async (operator, log, warn) => {
    const result = await use(operator, log, warn)
    // A request has changed nothing yet, and `operators submit` warns.
    if (context.requestFile !== undefined) return result
    const { logTimeOf } = await import('@cipherlog/operator/access')
    const { accessWarnings } = await import('@cipherlog/cluster/doctor/access-findings')
    for (const warning of accessWarnings(log.view.current.registry, logTimeOf(log))) context.output.warn(warning)
    return result
  }
  return withOperator(context, useAndWarn, signer)
}

/**
 * Connects as the same client but saves nothing, for commands that run while others write. Every answer is still
 * checked against the earlier memory.
 */
export async function withReadOnlyLog<T>(
  context: Context,
  use: (log: Cipherlog) => Promise<T>,
  { registryMaxAgeMs, bundleStore }: Pick<ConnectAsOptions, 'registryMaxAgeMs' | 'bundleStore'> = {},
): Promise<T> {
  const profile = await liveProfile(context)
  const { connectAs } = await import('@cipherlog/cluster/connect')
  return using(
    await connectAs(profile, await context.passphrase(), { registryMaxAgeMs, bundleStore, readOnly: true }),
    use,
  )
}

/** The secret from which a sidecar connects. A cluster directory comes first, because a shell may hold an application's secret. */
export async function sidecarSecret({ givenDirectory, env }: Context): Promise<string | undefined> {
  return (await chooseCluster('sidecar', { folder: givenDirectory, env })).secret
}

/** Connects from {@link sidecarSecret}, or else to the cluster directory with `withFolder`. */
export async function withSidecarLog<T>(
  context: Context,
  use: (log: Cipherlog) => Promise<T>,
  withFolder: typeof withLog | typeof withReadOnlyLog = withReadOnlyLog,
): Promise<T> {
  const secret = await sidecarSecret(context)
  if (secret === undefined) return withFolder(context, use)
  return using(await (await import('@cipherlog/client')).Cipherlog.fromSecret(secret), use)
}

/** A cluster without quorum has an old checkpoint. Its status must still be shown, and soon. */
export const bestEffort: GuestOptions = { ...anyRegistryAge, readMsMax: 3_000, withoutWitnesses: true }

/** Connects without a key, to public data. */
export async function withAnonymousClient<T>(
  context: Context,
  use: (log: Cipherlog) => Promise<T>,
  options: GuestOptions = {},
): Promise<T> {
  const profile = await liveProfile(context)
  const { connectAsGuest } = await import('@cipherlog/cluster/connect')
  return using(await connectAsGuest(profile, options), use)
}

async function using<T>(log: Cipherlog, use: (log: Cipherlog) => Promise<T>): Promise<T> {
  try {
    return await use(log)
  } catch (error) {
    throw asUsageError(error)
  } finally {
    await log.close()
  }
}
