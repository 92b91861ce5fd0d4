/** `cipherlog resume`: resolves a write whose outcome is unknown. */
import { readBytes } from '@cipherlog/common/files'
import { shortPosition } from '@cipherlog/common/positions'
import type { CliCommand } from '../../session/context.ts'
import { withLog } from '../../session/session.ts'
import { write, type WriteOptions } from './write-receipt.ts'

interface ResumeOptions extends WriteOptions {
  readonly lookUp?: boolean
}

export function addResume(program: CliCommand): void {
  program
    .command('resume')
    .summary('retry a write whose outcome is unknown')
    .description('retry a write whose outcome is unknown. It sends the same bytes, so it is applied at most once')
    .argument('<file>', 'the file that the error of the write named')
    .option('--look-up', 'only check whether the write was applied')
    .option('--receipt <file>', 'wait for the receipt, and write it to this file and its bundle to FILE.bundle')
    .handle(async (context, file: string, options: ResumeOptions) => {
      const bytes = await readBytes(file)
      if (options.lookUp !== true) {
        await write(context, options, (log) => log.resume(bytes))
        return
      }
      const found = await withLog(context, (log) => log.lookUp(bytes))
      const { position } = found ?? {}
      context.output.result(
        { applied: found !== undefined, position },
        position === undefined ? 'not applied so far' : `applied at ${shortPosition(position)}`,
      )
      if (found === undefined)
        context.output.note(`It may still be applied. To send it again: cipherlog resume ${file}`)
    })
}
