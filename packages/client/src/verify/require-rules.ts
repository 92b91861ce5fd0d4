/** Features of newer rules (docs/internals/architecture.md "Rules have a number") are refused here before anything is sent. */
import { PolicyError } from '@cipherlog/core'
import { type LogView } from './log-view.ts'

/**
 * @param what - the feature, such as `idempotency keys`.
 * @throws PolicyError `ERR_POLICY_RULES` if the log follows older rules.
 */
export async function requireRules(view: LogView, rulesNeeded: number, what: string): Promise<void> {
  // The rules may have been raised since the registry was proven.
  const knows = await view.find(({ registry }) => (registry.rulesVersion >= rulesNeeded ? true : undefined))
  if (knows !== undefined) return
  const { rulesVersion } = view.current.registry
  throw new PolicyError(
    'ERR_POLICY_RULES',
    `The log follows rules ${rulesVersion}, and ${what} need rules ${rulesNeeded}; nothing was sent. An operator raises them with: cipherlog cluster rules ${rulesNeeded}`,
    { details: { rulesVersion, rulesNeeded } },
  )
}
