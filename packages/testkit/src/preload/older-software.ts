/**
 * Converts this software into a version that knows rules 1 only, for tests of upgrades. It changes one source while it is
 * loaded, so the product needs no switch.
 */
import type { LoadFnOutput } from 'node:module'

export const olderRulesVersion = 1

const rules = new URL('model/rules.ts', import.meta.resolve('@cipherlog/registry')).href
const declaration = /^export const rulesVersionMax = \d+$/gm

/**
 * The result of a module hook for `url`.
 * @throws Error if the source no longer states its rules at the expected place.
 */
export function withOlderRules(url: string, loaded: LoadFnOutput): LoadFnOutput {
  if (url !== rules) return loaded
  const { source } = loaded
  const text = typeof source === 'string' ? source : new TextDecoder().decode(source ?? new Uint8Array(0))
  if (text.match(declaration)?.length !== 1) throw new Error(`${url} does not declare rulesVersionMax once`)
  return { ...loaded, source: text.replace(declaration, `export const rulesVersionMax = ${olderRulesVersion}`) }
}
