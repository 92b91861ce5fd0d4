/** Reports where the keys of a cluster differ from its grants, for `doctor` and for the commands that change either. */
import type { Cipherlog } from '@cipherlog/client'
import { checkAccess, judgeReplacements, logTimeOf } from '@cipherlog/operator/access'
import type { Registry } from '@cipherlog/registry'
import { differencesOf } from '@cipherlog/registry/access'
import type { Finding } from './finding.ts'

/** More would hide the result of a command. */
const warningsMax = 10

export function judgeAccess(log: Cipherlog): Finding[] {
  const { registry } = log.view.current
  const differences = [...differencesOf(registry, logTimeOf(log)), ...judgeReplacements(registry)]
  return differences.map(({ code, severity, subject, says, action }) => ({ code, severity, subject, says, action }))
}

/** One text for each difference, the worst first, and for each namespace with an exposed index. */
export function accessWarnings(registry: Registry, logTime: number): string[] {
  const all = checkAccess(registry, logTime).map(({ message }) => message)
  if (all.length <= warningsMax) return all
  const rest = `The keys differ from the grants in ${all.length} ways; \`cipherlog doctor\` names them all.`
  return [...all.slice(0, warningsMax), rest]
}
