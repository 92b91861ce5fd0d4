/** Loads each script into its real shell, and asks for completions. */
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describeUnless, needs } from '@cipherlog/testkit/skipping'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { run } from '../../../../packages/cli/src/program.ts'
import { testIo } from '../../../../packages/cli/src/streams.fixture.ts'

/** Each program prints the completions of the command line in `$LINE`, one per line. */
const programs = {
  bash: `source ./bash
    read -ra COMP_WORDS <<< "$LINE"; [[ $LINE == *' ' ]] && COMP_WORDS+=('')
    COMP_CWORD=$((\${#COMP_WORDS[@]} - 1)); _cipherlog; printf '%s\\n' "\${COMPREPLY[@]}"`,
  // Zsh completes only in a terminal. The key below inserts all matches, and prints the words that were added.
  zsh: `zmodload zsh/zpty; zpty shell zsh -fi
    zpty -w shell 'autoload -U compinit; compinit -u -D; source ./zsh; zstyle ":completion:*" verbose no'
    zpty -w shell 'all() { _main_complete; compstate[insert]=all }; zle -C all complete-word all'
    zpty -w shell 'show() { BUFFER=$LINE; CURSOR=$#LINE; zle all; print -l -- \${(z)BUFFER#\${LINE% *}} > found; exit }'
    zpty -w shell 'zle -N show; bindkey "^T" show; print READY$((1 + 1))'
    zpty -r shell seen '*READY2*'; zpty -w -n shell $'\\C-t'
    while zpty -r shell seen; do :; done; cat found`,
  fish: 'source ./fish; complete -C "$LINE" | cut -f1',
}

let folder: string
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-completion-'))
  for (const shell of Object.keys(programs)) {
    const io = testIo()
    expect(await run(['completion', shell], io)).toBe(0)
    await writeFile(join(folder, shell), io.out())
  }
})
afterAll(() => rm(folder, { recursive: true }))

for (const [shell, program] of Object.entries(programs)) {
  const complete = (line: string): string[] =>
    execFileSync(shell, ['-c', program], {
      cwd: folder,
      env: { PATH: process.env['PATH'], HOME: folder, TERM: 'xterm', LINE: line },
      encoding: 'utf8',
      timeout: 20_000,
    })
      .split('\n')
      .filter((word) => word !== '')
      .toSorted()

  describeUnless(needs(shell, spawnSync(shell, ['-c', 'true']).status === 0))(`completion in ${shell}`, () => {
    test.each([
      ['cipherlog nam', ['namespaces']],
      ['cipherlog namespaces ', ['create', 'extend', 'help', 'keep', 'list']],
      ['cipherlog --dir keys --json cluster groups sp', ['split']],
      ['cipherlog put orders list --if', ['--if-absent', '--if-position']],
      ['cipherlog keys list --passph', ['--passphrase-file']],
      ['cipherlog completion ', ['bash', 'fish', 'zsh']],
    ])('%j gives %j', (line, words) => {
      expect(complete(line)).toEqual(words)
    })

    test('offers no hidden alias, and no command as the value of an option', () => {
      expect(complete('cipherlog r')).not.toContain('rules')
      expect(complete('cipherlog --dir ')).not.toContain('put')
    })
  })
}

test('an unknown shell is a usage error that lists the three supported shells', async () => {
  const io = testIo()
  expect(await run(['completion', 'csh'], io)).toBe(2)
  expect(io.err()).toContain('bash, zsh, fish')
})
