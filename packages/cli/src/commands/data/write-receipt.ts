/** Shared by all commands that write: prints the position, and saves the receipt if one was requested. */
import type { Cipherlog, Done, Receipt } from '@cipherlog/client'
import { requireWritable, writeNew } from '@cipherlog/common/files'
import { shortPosition } from '@cipherlog/common/positions'
import { CipherlogError, errorCode } from '@cipherlog/core'
import type { CliCommand, Context } from '../../session/context.ts'
import type { Output } from '../../terminal/output.ts'
import { withLog } from '../../session/session.ts'
import { keepUnanswered } from '../../session/unanswered.ts'

export interface WriteOptions {
  readonly idempotencyKey?: string
  /** File for the receipt. The signed bundle is written beside it. */
  readonly receipt?: string
}

/** Adds the option for an idempotency key to a command that writes. */
export function withIdempotencyKey(command: CliCommand): CliCommand {
  return command.option(
    '--idempotency-key <text>',
    'a unique key for this write; repeating it within eight days changes nothing; servers do not see the key',
  )
}

/** Options for the SDK's writing calls. */
export function keyOf({ idempotencyKey }: WriteOptions): { readonly idempotencyKey?: string } {
  return idempotencyKey === undefined ? {} : { idempotencyKey }
}

/** Sends one command as the client of the cluster directory, and prints the outcome. */
export async function write(
  context: Context,
  options: WriteOptions,
  send: (log: Cipherlog) => Promise<Done>,
): Promise<void> {
  await requireReceiptFiles(options)
  let isReported = false
  try {
    await withLog(context, async (log) => {
      await keepReceipt(await send(log), options, context.output)
      isReported = true
    })
  } catch (error) {
    // A failed save only costs the next command some work. The write has succeeded, so it must not look failed and be
    // repeated.
    if (!isReported) throw await keepUnanswered(error, context)
    context.output.note(
      `The write succeeded, but this client's local state could not be saved: ${(error as Error).message}`,
    )
  }
}

/** Checks that the receipt can be saved before anything is sent. @throws CipherlogError `ERR_FILE` */
export async function requireReceiptFiles({ receipt }: WriteOptions): Promise<void> {
  if (receipt === undefined) return
  for (const path of [receipt, bundleFileOf(receipt)]) await requireWritable(path)
}

/** Prints the outcome. Waits for the receipt, which the SDK verifies, and saves it. */
export async function keepReceipt(done: Done, { receipt: file }: WriteOptions, output: Output): Promise<void> {
  const { position, verdict, duplicate, command } = done
  if (file === undefined) {
    output.result({ position, verdict, duplicate }, `applied at ${shortPosition(position)}`)
    if (duplicate) output.note('This write was already on the log; nothing was changed.')
    return
  }
  output.progress('Waiting for the receipt …')
  try {
    // The next command of a script may copy the trail.
    await saveReceipt(file, await done.receipt({ published: true }))
  } catch (cause) {
    // The command was applied. If it looked refused, a user would write it again.
    const message = `The command was applied at ${shortPosition(position)}, but its receipt could not be saved: ${(cause as Error).message}`
    throw new CipherlogError(errorCode(cause) ?? 'ERR_INTERNAL', message, { cause, details: { position } })
  }
  output.result(
    { position, verdict, duplicate, receipt: file, bundle: bundleFileOf(file), command },
    `published at ${shortPosition(position)}`,
  )
  output.note(howToVerify(file, command))
}

/** @returns the names of both files. */
export async function saveReceipt(
  file: string,
  { bytes, bundle }: Receipt,
): Promise<{ receipt: string; bundle: string }> {
  await writeNew(file, bytes)
  await writeNew(bundleFileOf(file), bundle)
  return { receipt: file, bundle: bundleFileOf(file) }
}

export const howToVerify = (file: string, command: number): string =>
  `Verify it anywhere: cipherlog receipt verify ${file} --bundle ${bundleFileOf(file)} --command ${command}`

const bundleFileOf = (receiptFile: string): string => `${receiptFile}.bundle`
