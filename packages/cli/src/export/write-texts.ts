/** Writes an export to a new file, or to standard output. */
import { pipeline } from 'node:stream/promises'
import type { Context } from '../session/context.ts'
import { forTerminal } from '../terminal/output.ts'
import { writePrivateFile } from './private-file.ts'

/** @param countsRecords - false if the caller shows the progress. */
export async function writeTexts(
  { stdout, output }: Context,
  out: string | undefined,
  texts: AsyncIterable<string>,
  countsRecords = true,
): Promise<void> {
  output.progress(undefined)
  let count = 0
  async function* written(): AsyncGenerator<string> {
    for await (const text of texts) {
      yield out === undefined ? forTerminal(stdout, text) : text
      if (out !== undefined && countsRecords && ++count % 100 === 0) output.progress(`${count} records`)
    }
  }
  const writing = out === undefined ? pipeline(written, stdout, { end: false }) : writePrivateFile(out, written())
  await writing.finally(() => output.progress(undefined))
}
