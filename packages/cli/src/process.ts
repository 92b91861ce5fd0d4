/** The `cipherlog` process: passes its streams to the program and ends with its exit code. */
import { env, exit, stderr, stdin, stdout } from 'node:process'
import { exitCodes } from '@cipherlog/common/exit-codes'
import { CipherlogError } from '@cipherlog/core'
import type { ClosedPipeAction } from './session/context.ts'
import { run } from './program.ts'
import { printError } from './terminal/output.ts'

const args = process.argv.slice(2)
let onClosedPipe: ClosedPipeAction = 'stop'
const setClosedPipeAction = (action: ClosedPipeAction): void => void (onClosedPipe = action)

// After `2>&1`, notes go into the same pipe. A crash would end with 1, which is the code of a failed check.
stderr.on('error', (error: NodeJS.ErrnoException) => {
  if (error.code !== 'EPIPE' || onClosedPipe === 'fail') throw error
})

stdout.on('error', (error: NodeJS.ErrnoException) => {
  // `cipherlog watch | head` closes the output, so nothing is left to do. A failure that is already known keeps its code.
  if (error.code === 'EPIPE' && onClosedPipe === 'stop') exit()
  if (error.code === 'EPIPE' && onClosedPipe === 'finish') return
  const message = `Standard output could not be written (${error.message}), so the result is lost, and the command may not have finished. Check what it has changed, and send its output to a file with room, or to a program that reads all of it.`
  printError(new CipherlogError('ERR_FILE', message), args.includes('--json'), { stderr, env })
  exit(exitCodes.config)
})

process.exitCode = await run(args, { stdin, stdout, stderr, env, stopSignal, setClosedPipeAction })

/** Until a command calls this, Ctrl-C ends the process. */
function stopSignal(): AbortSignal {
  const stop = new AbortController()
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.on(signal, () => {
      // The second Ctrl-C ends the process at once.
      if (stop.signal.aborted) exit(130)
      stop.abort()
    })
  }
  return stop.signal
}
