/** The modules that no node may load, from its sources or from its bundle. */
const forbidden = [
  'crypto/src/seal',
  '@hpke',
  '@cipherlog/client',
  'packages/client',
  'packages/operator',
  'packages/value',
  'packages/verify',
  'packages/prover',
  'node_modules/snarkjs',
  'seal_throws',
]

export const canDecrypt = (path: string): boolean => forbidden.some((part) => path.includes(part))
