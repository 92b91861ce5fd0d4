/**
 * Loads the code for local nodes from the installed package. A bundler must not follow this import: a node's program and its
 * native libraries cannot be bundled, and an application that connects with a secret needs neither.
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import type * as Local from '@cipherlog/cluster/local/local-entry'
import { CipherlogError } from '@cipherlog/core'

/** @throws CipherlogError `ERR_NODE_START` if the package is not installed beside a bundled application. */
export function loadLocal(): Promise<typeof Local> {
  const { href } = pathToFileURL(findEntry())
  return import(/* webpackIgnore: true */ /* @vite-ignore */ href) as Promise<typeof Local>
}

function findEntry(): string {
  // A bundle in CommonJS has no such URL.
  const url = import.meta.url as string | undefined
  const own = url?.startsWith('file:') === true ? [fileURLToPath(url)] : []
  for (const file of own) {
    const beside = file.endsWith('.ts') ? '../../../cluster/src/local/local-entry.ts' : '../../../../internal/local.js'
    if (/app[\\/]src[\\/]load-local\.[jt]s$/.test(file) && existsSync(join(file, beside))) return join(file, beside)
  }
  let cause: unknown
  for (const from of [...own, join(process.cwd(), 'any.js')]) {
    try {
      return process.getBuiltinModule('node:module').createRequire(from).resolve('cipherlog/internal/local')
    } catch (error) {
      cause = error
    }
  }
  const message =
    'A local node needs the installed package cipherlog. Run this program in the folder of its project, or set CIPHERLOG_SECRET.'
  throw new CipherlogError('ERR_NODE_START', message, { cause })
}
