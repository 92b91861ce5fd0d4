/** The command as a function: for programs that embed it, and for tests. */
export { run } from './program.ts'
export type { Io } from './session/context.ts'
export type { Streams } from './terminal/output.ts'
export { exitCodes, type ExitCode } from '@cipherlog/common/exit-codes'
