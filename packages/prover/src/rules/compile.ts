// SPDX-License-Identifier: GPL-3.0-or-later
/**
 * Compiles an application's template in its frame. circom2 runs in a WASI sandbox that finds files reliably only below its
 * working directory, so it gets a temporary folder with the template, the frame and circomlib.
 */
import { execFile } from 'node:child_process'
import { cp, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { promisify, stripVTControlCharacters } from 'node:util'
import { CipherlogError, invariant } from '@cipherlog/core'
import { frameOf, ruleFile, type RuleSource } from './frame.ts'

export interface Compiled {
  readonly r1cs: Uint8Array
  readonly witnessProgram: Uint8Array
  /** Lines of label, wire, component and name. */
  readonly symbols: string
}

/** Far more than a circuit of the allowed size takes. A loop in a template may never end. */
const compileMsMax = 300_000

/** @throws CipherlogError `ERR_CIRCUIT_SOURCE` with the compiler's messages. */
export async function compile({ source, fields }: RuleSource): Promise<Compiled> {
  const { resolve } = createRequire(import.meta.url)
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-circuit-'))
  const bytesOf = async (path: string) => new Uint8Array(await readFile(join(folder, path)))
  try {
    const library = join(dirname(resolve('circomlib/package.json')), 'circuits')
    await cp(library, join(folder, 'lib/circomlib/circuits'), { recursive: true })
    await writeFile(join(folder, ruleFile), source)
    await writeFile(join(folder, 'frame.circom'), frameOf(fields))
    const options = ['--r1cs', '--wasm', '--sym', '--O2', '-l', 'lib']
    await promisify(execFile)(process.execPath, [resolve('circom2/cli.js'), 'frame.circom', ...options], {
      cwd: folder,
      timeout: compileMsMax,
    }).catch((cause: unknown) => {
      throw notCompiled(cause as { stderr?: string; killed?: boolean })
    })
    const symbols = await readFile(join(folder, 'frame.sym'), 'utf8')
    return { r1cs: await bytesOf('frame.r1cs'), witnessProgram: await bytesOf('frame_js/frame.wasm'), symbols }
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

/** The end of each check in a witness program: `call printErrorMessage`, `i32.const 4`, `return`, `end`. */
const failedCheck = Buffer.of(0x10, 0x01, 0x41, 0x04, 0x0f, 0x0b)
const nop = 0x01

/**
 * A copy of a witness program that goes on after a failed `===` or `assert`, as that of a dishonest writer would. The
 * compiler's option `--sanity_check 0` does not change its WebAssembly, so the returns of the pinned version are overwritten.
 */
export function withoutChecks(witnessProgram: Uint8Array): Uint8Array {
  const program = Buffer.from(witnessProgram)
  invariant(program.includes(failedCheck), 'The witness program has none of the checks of its frame.')
  for (let at = program.indexOf(failedCheck); at !== -1; at = program.indexOf(failedCheck, at + 1)) {
    program.fill(nop, at + 2, at + 5)
  }
  return new Uint8Array(program)
}

function notCompiled(cause: { readonly stderr?: string; readonly killed?: boolean }): CipherlogError {
  const errors = stripVTControlCharacters(cause.stderr ?? '')
    .split(/^(?=warning\[|error\[|previous errors)/m)
    .filter((part) => !/^(?:warning\[|previous errors)/.test(part))
    .join('')
    .trim()
  const why = cause.killed === true ? `circom did not finish in ${compileMsMax / 60_000} minutes.` : errors
  const hint = /to be included/.test(why)
    ? '\nA template can include only circomlib, as in "circomlib/circuits/comparators.circom".'
    : ''
  return new CipherlogError('ERR_CIRCUIT_SOURCE', `The template does not compile; correct it.\n${why}${hint}`, {
    cause,
  })
}
