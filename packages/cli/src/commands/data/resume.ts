/** `cipherlog resume`: finds out what happened to a command without an answer. */
import type { Command } from 'commander'
import { shortPosition } from '../../arguments/positions.ts'
import { contextOf, type Io } from '../../context.ts'
import { readBytes } from '../../files.ts'
import { withLog } from '../../session.ts'
import { write, type WriteOptions } from './write-receipt.ts'

interface ResumeOptions extends WriteOptions {
  readonly lookUp?: boolean
}

export function addResume(program: Command, io: Io): void {
  program
    .command('resume')
    .description('send a command without an answer again: the same bytes, applied once')
    .argument('<file>', 'that an earlier command named in its error')
    .option('--look-up', 'only ask whether it was applied; change nothing')
    .option('--receipt <file>', 'wait for the receipt and write it, with the bundle beside it')
    .action(async (file: string, options: ResumeOptions, command: Command) => {
      const context = contextOf(command, io)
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
      if (found === undefined) context.output.note(`It may still be. To have it applied: cipherlog resume ${file}`)
    })
}
