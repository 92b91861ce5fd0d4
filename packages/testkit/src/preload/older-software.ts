/**
 * Converts this software into a version that knows rules 1 to 5 only, for tests of upgrades. It changes one source while it is
 * loaded, so the product needs no switch.
 */
import type { LoadFnOutput } from 'node:module'

export const olderRulesVersion = 5

const rules = new URL('model/rules.ts', import.meta.resolve('@cipherlog/registry')).href
const peerLink = new URL('host/peers/peer-link.ts', import.meta.resolve('@cipherlog/server')).href

/** The result of a module hook for `url`. */
export function withOlderRules(url: string, loaded: LoadFnOutput): LoadFnOutput {
  return url === rules ? lowered('rulesVersionMax', loaded) : loaded
}

/** As {@link withOlderRules}, for a node that accepts the older software as its peer. */
export function withOlderPeers(url: string, loaded: LoadFnOutput): LoadFnOutput {
  return url === peerLink ? lowered('peerRulesVersionMin', loaded) : loaded
}

/** @throws Error if the source no longer declares the constant. */
function lowered(name: string, loaded: LoadFnOutput): LoadFnOutput {
  const { source } = loaded
  const text = typeof source === 'string' ? source : new TextDecoder().decode(source ?? new Uint8Array(0))
  const declaration = new RegExp(`const ${name} = \\d+$`, 'gm')
  if (text.match(declaration)?.length !== 1) throw new Error(`The source does not declare ${name} once.`)
  return { ...loaded, source: text.replace(declaration, `const ${name} = ${olderRulesVersion}`) }
}
