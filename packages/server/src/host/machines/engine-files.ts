/**
 * Reads the files of libraries whose bytes decide verdicts. `package.json` pins their versions, but an application's
 * `overrides` or a patch can still replace them.
 */
import { readFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { CipherlogError, toHex } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'

const hashes = {
  '@jitl/quickjs-wasmfile-release-sync/wasm': '105c3bed22d457e43e3d1c3c1c6959fda62a8fe06f0fc8a985303c3a2be72232',
  'base64-js/index.js': '829eadd8a1a441d25be0cb93b00e16a0d0c20fd294db95d8f2ed87e6954b7182',
  'ieee754/index.js': 'fe3e2b20c1ebb57c3b390c8f685ad1e04e6f493517fa7e432f4351bb77a1a4d0',
  'buffer/index.js': 'c25853fd31addfce188b01061fe85bfe667d5fb6c7a7bbb1c83d0ddfd8627acc',
}

/** @throws CipherlogError `ERR_MACHINE_INVALID` if the file is not the one that the rules name. */
export async function readEngineFile(specifier: keyof typeof hashes): Promise<Buffer<ArrayBuffer>> {
  const path = createRequire(import.meta.url).resolve(specifier)
  const bytes = await readFile(path)
  if (toHex(sha256(bytes)) === hashes[specifier]) return bytes
  throw new CipherlogError(
    'ERR_MACHINE_INVALID',
    `${path} is not the file with which other replicas run state machines, so verdicts could differ. Remove any override or patch of its package, and install again.`,
  )
}
