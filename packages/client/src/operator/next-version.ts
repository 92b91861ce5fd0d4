/**
 * Puts the next version of a keyset on the log without losing a secret.
 *
 * A keyring holds one secret for each epoch, and it is saved before the event is sent. If another process makes the same epoch in
 * the same keyring file, one secret replaces the other, and it may be the only copy. So the loser of such a race puts back what it
 * has replaced, and the winner saves its secret again.
 */
import { equalBytes, errorCode } from '@cipherlog/core'
import { type KeyOperation } from '@cipherlog/format'
import { keyVersionDigest } from '@cipherlog/registry'
import { type Cipherlog } from '../cipherlog.ts'
import { type Keyring } from '../keyring.ts'

type AddKeyVersion = Extract<KeyOperation, { type: 'addKeyVersion' }>

/** Whether an event was refused because another one has taken its number. */
export function isOvertaken(error: unknown): boolean {
  return errorCode(error) === 'ERR_REGISTRY_NUMBER' || errorCode(error) === 'ERR_REGISTRY_PREVIOUS'
}

/**
 * @param make - makes the next version, and saves its secret in the keyrings.
 * @param submit - calls its argument again whenever the event was overtaken.
 * @returns the epoch of the version.
 */
export async function addNextVersion(
  { view, cluster }: Pick<Cipherlog, 'view' | 'cluster'>,
  keyrings: readonly Keyring[],
  make: () => Promise<AddKeyVersion>,
  submit: (next: () => Promise<AddKeyVersion>) => Promise<unknown>,
): Promise<number> {
  let keyEpoch = 0
  let takeBack = (): Promise<void> => Promise.resolve()
  const next = async (): Promise<AddKeyVersion> => {
    await takeBack()
    await view.refresh()
    for (const keyring of keyrings) await keyring.reload()
    const before = keyrings.map((keyring) => keyring.of('keyVersion', cluster))
    const made = await make()
    const { keyset, version } = made
    keyEpoch = made.keyEpoch
    takeBack = async () => {
      const onLog = (await view.refresh()).registry.keyset(keyset)?.versions.get(made.keyEpoch)?.version
      if (onLog !== undefined && equalBytes(keyVersionDigest(onLog), keyVersionDigest(version))) return
      for (const [i, keyring] of keyrings.entries()) {
        keyring.removeKeyVersion(cluster, keyset, made.keyEpoch)
        const replaced = before[i]!.find((each) => each.keyEpoch === made.keyEpoch && equalBytes(each.keyset, keyset))
        if (replaced !== undefined) keyring.add(replaced)
        await keyring.save()
      }
    }
    return made
  }
  try {
    await submit(next)
  } catch (error) {
    if (isOvertaken(error)) await takeBack()
    throw error
  }
  for (const keyring of keyrings) await keyring.save()
  return keyEpoch
}
