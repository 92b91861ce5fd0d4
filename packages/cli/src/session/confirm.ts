/** Asks a person at the terminal before something that cannot be undone. */
import { createInterface } from 'node:readline/promises'
import { noteCluster } from './chosen-cluster.ts'
import type { Context } from './context.ts'

/**
 * Whether the person agrees. Programs are never asked: with `--json`, and without a terminal, the answer is no.
 * The cluster is named before the question.
 * @param question - ends with a question mark.
 */
export async function confirm(context: Context, question: string): Promise<boolean> {
  const { stdin, stderr, output } = context
  output.progress(undefined)
  if (output.json || stdin.isTTY !== true) return false
  await noteCluster(context)
  const terminal = createInterface({ input: stdin, output: stderr })
  try {
    const closed = new Promise<string>((resolve) => terminal.once('close', () => resolve('')))
    const answer = await Promise.race([terminal.question(`${question} [y/N] `), closed])
    return /^y(es)?$/i.test(answer.trim())
  } finally {
    terminal.close()
  }
}
