/**
 * Key-switching keys (docs/reference/protocol.md "Rekey"). SEAL can only make the key that switches from s′² to s′, for
 * multiplications. This file rewrites that key so that it switches from the older key s instead.
 *
 * Part i holds P·s′² under data modulus i, where P is the special prime, in NTT form. So P·(s − s′²) is added to it, value
 * by value.
 */
import { bfvSuites, keySwitchParts, type BfvSuiteNumber } from '../evaluate/bfv/index.ts'
import { sealHeaderBytes } from '../evaluate/bfv/suites.ts'

/**
 * @param template - relinearisation keys of `to`, which are changed in place. Nobody else may see them.
 * @param secrets - SEAL's encodings.
 * @throws RangeError on a key of another length.
 */
export function keySwitchFrom(
  suite: BfvSuiteNumber,
  template: Uint8Array,
  secrets: { readonly from: Uint8Array; readonly to: Uint8Array },
): Uint8Array {
  const { name, n, moduli, dataModuli, specialModulus } = bfvSuites[suite]
  const [from, to] = [secrets.from, secrets.to].map((secret) => {
    const start = secret.length - 8 * moduli.length * n
    if (start < 0) throw new RangeError(`a secret key of ${name} is longer than ${secret.length} bytes`)
    return new DataView(secret.buffer, secret.byteOffset + start)
  })
  for (const [i, part] of keySwitchParts(suite, template).entries()) {
    const modulus = dataModuli[i]!
    const view = new DataView(part.buffer, part.byteOffset + sealHeaderBytes)
    for (let at = 8 * i * n; at < 8 * (i + 1) * n; at += 8) {
      const [before, after] = [from!.getBigUint64(at, true), to!.getBigUint64(at, true)]
      const change = specialModulus! * (before - after * after)
      const value = (view.getBigUint64(at, true) + change) % modulus
      view.setBigUint64(at, value < 0n ? value + modulus : value, true)
    }
  }
  return template
}
