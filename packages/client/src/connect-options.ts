/** Options of callers without a compiler that names what is missing. */
import type { ConnectOptions } from './cipherlog.ts'
import { checkedIdentity } from './keys/identity.ts'

/** @throws TypeError, RangeError with what to give. */
export function checkConnectOptions(options: Partial<ConnectOptions> = {}): void {
  const { endpoints, trustPolicy, identity } = options
  if (!Array.isArray(endpoints)) {
    throw new TypeError('endpoints is a list of addresses, such as ["https://127.0.0.1:7101"]')
  }
  if (!Array.isArray(trustPolicy?.witnesses)) {
    throw new TypeError(
      'trustPolicy is what decodeTrustPolicy() makes of the bytes of trust-policy.cbor; Cipherlog.open(folder) reads that file itself',
    )
  }
  for (const name of ['registryMaxAgeMs', 'proposeMsMax', 'readMsMax'] as const) {
    const ms = options[name]
    // Not `ms <= 0`: NaN is to be refused too.
    if (ms !== undefined && !(ms > 0)) throw new RangeError(`${name} is a number of milliseconds above 0`)
  }
  if (identity !== undefined) checkedIdentity(identity)
}
