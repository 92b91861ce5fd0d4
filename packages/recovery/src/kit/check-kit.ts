/** Tries a recovery kit against the log. */
import { Keyring, type Cipherlog } from '@cipherlog/client'
import { equalBytes } from '@cipherlog/core'
import type { TrustPolicy } from '@cipherlog/format'
import type { RecoveryKit } from '@cipherlog/format/recovery-kit'
import { checkRecoveryKit, type KitGap } from '@cipherlog/operator/kit'
import { encodeTrustPolicy } from '@cipherlog/registry'

/** @param trustPolicy - that of the cluster directory. @returns the client of the kit, and all that the kit lacks. */
export async function checkKit(
  kit: RecoveryKit,
  trustPolicy: TrustPolicy,
  withLog: <T>(use: (log: Cipherlog) => Promise<T>) => Promise<T>,
): Promise<{ client: Uint8Array; gaps: KitGap[] }> {
  if (kit.token !== undefined) (await import('@cipherlog/crypto/signature/token')).openToken(kit.token)
  const keys = Keyring.fromBytes(kit.keyring)
  const gaps = await withLog(({ view }) => checkRecoveryKit(keys, view.current.registry))
  if (!equalBytes(encodeTrustPolicy(kit.trustPolicy), encodeTrustPolicy(trustPolicy))) {
    gaps.push({
      kind: 'trust-policy',
      isOutOfDate: true,
      message: 'the kit has another trust policy than this directory',
    })
  }
  return { client: keys.identity(trustPolicy.cluster)!.client, gaps }
}
