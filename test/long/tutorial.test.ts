/**
 * The first pages run word for word. Each `js` block is saved under the name in its first line, each
 * `sh` block is run, and each `text` block must match the output of the commands before it.
 */
import { execFile } from 'node:child_process'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { expect, onTestFinished, test } from 'vitest'
import { root } from '../../scripts/pack/entries.ts'
import { codeBlocksOf, linkPackage, outputPattern } from '../support/manual.ts'

test.each(['docs/start.md', 'docs/coding/production.md'])(
  '%s works as described',
  async (page) => {
    const folder = await mkdtemp(join(tmpdir(), 'cipherlog-tutorial-'))
    await linkPackage(folder)
    const path = [dirname(process.execPath), join(root, 'node_modules/.bin'), process.env['PATH']].join(':')
    // The state of the reader's terminal. npx would only find the command on this path, more slowly.
    const terminal = ['npx() { "$@"; }']
    const shell = async (commands: string): Promise<string> => {
      const script = [...terminal, commands].join('\n')
      terminal.push(...(commands.match(/^export .*/gm) ?? []))
      const { stdout } = await promisify(execFile)('sh', ['-ec', script], { cwd: folder, env: { PATH: path } })
      return stdout
    }
    onTestFinished(async () => {
      await shell('cipherlog down')
      await rm(folder, { recursive: true, force: true })
    })

    const blocks = await codeBlocksOf(page)
    expect(new Set(blocks.map(({ language }) => language))).toEqual(new Set(['sh', 'js', 'text']))
    let output = ''
    for (const { language, code } of blocks) {
      if (language === 'js') await writeFile(join(folder, /^\/\/ (\S+)\n/.exec(code)![1]!), code)
      else if (language === 'text') expect(output).toMatch(outputPattern(code.trimEnd().split('\n')))
      else output = await shell(code)
    }
  },
  600_000,
)
