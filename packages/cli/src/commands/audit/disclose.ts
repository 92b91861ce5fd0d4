/** `cipherlog disclose`: writes a file that proves one record to an outsider. */
import { asUsageError } from '@cipherlog/common/exit-codes'
import { requireWritable, writeNew } from '@cipherlog/common/files'
import { longPosition, shortPosition } from '@cipherlog/common/positions'
import type { CliCommand } from '../../session/context.ts'
import { withLog } from '../../session/session.ts'

interface DiscloseOptions {
  readonly out: string
}

export function addDisclose(program: CliCommand): void {
  program
    .command('disclose')
    .summary('write a file that proves one record to an outsider')
    .description(
      'write a file that shows one record, and proves who wrote it and when. Anyone with the file can read this record, and no other',
    )
    .argument('<position>', 'the position of a put, delete or append, such as 17.0')
    .requiredOption('--out <file>', 'the new file')
    .handle(async (context, given: string, { out }: DiscloseOptions) => {
      const { verifyDisclosure } = await import('@cipherlog/verify')
      await requireWritable(out)
      const { disclosure, trustPolicy } = await withLog(context, async (log) => ({
        disclosure: await log.disclose(await longPosition(log, given)),
        trustPolicy: log.trustPolicy,
      })).catch((error: unknown) => Promise.reject(asUsageError(error)))
      const { position, namespace, op, binding, restsOn } = verifyDisclosure({
        disclosure,
        trustPolicy,
        trustWriter: true,
      })
      // The file is as secret as the value.
      await writeNew(out, disclosure, 0o600)
      const { output } = context
      if (binding === 'writer') {
        output.warn('This value does not commit to its key, so the recipient must trust its writer: --trust-writer.')
      }
      output.result(
        { position, namespace, operation: op, binding, restsOn, file: out },
        `disclosed the ${op} in ${namespace} at ${shortPosition(position)}`,
      )
      output.note(`Anyone with the trust policy can verify and read it: cipherlog receipt verify ${out}`)
    })
}
