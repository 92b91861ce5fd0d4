/**
 * Saves commands without an answer as files in the cluster directory (docs/reference/formats/sent-command.md). `cipherlog resume`
 * sends the same bytes again. They are applied once.
 */
import { join } from 'node:path'
import type { CommandOutcomeUnknownError } from '@cipherlog/client'
import { writeNew } from '@cipherlog/common/files'
import { ProposalOutcomeUnknownError, toHex } from '@cipherlog/core'
import { exists } from '@cipherlog/core/files'
import { sha256 } from '@cipherlog/crypto/hash'
import type { Context } from './context.ts'

/**
 * Returns the error to report. If the outcome is unknown, the command is saved and the error names the file.
 */
export async function keepUnanswered(thrown: unknown, { directory }: Context): Promise<unknown> {
  if (!(thrown instanceof ProposalOutcomeUnknownError)) return thrown
  const { bytes } = thrown as Partial<CommandOutcomeUnknownError>
  // A key event cannot be applied twice, because it has a number on the log.
  if (bytes === undefined) return thrown
  // Sending it again would never give an answer.
  if (thrown.details['restored'] === true) return thrown
  const file = join(directory, `unanswered-${toHex(sha256(bytes)).slice(0, 16)}.command`)
  try {
    // The name is made from the content, so an existing file is the same.
    if (!(await exists(file))) await writeNew(file, bytes)
  } catch (error) {
    return new ProposalOutcomeUnknownError(
      `The command may have been applied, but no replica confirmed it in time, and it could not be saved for \`cipherlog resume\`: ${(error as Error).message} Check \`cipherlog log\` before you write it again.`,
    )
  }
  return new ProposalOutcomeUnknownError(
    `The command may have been applied, but no replica confirmed it in time. Do not write it again; learn its outcome with: cipherlog resume ${file}`,
  )
}
