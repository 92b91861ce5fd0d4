/** Judges whether the keys of a cluster would survive a loss, for `doctor` and `backup test`. */
import { equalBytes, toHex } from '@cipherlog/core'
import { describeKeyset, gapsOfKits, kitsOf } from '@cipherlog/operator/kit'
import type { Registry } from '@cipherlog/registry'
import type { Finding } from './finding.ts'

const createKit = '`cipherlog kit create FILE`'

/** @param client - the client of this directory. A kit that serves as a working keyring is no spare any more. */
export function judgeKits(
  registry: Registry,
  { client, token }: { readonly client: Uint8Array; readonly token?: string | undefined },
): Finding[] {
  const kits = kitsOf(registry).filter(({ id }) => !equalBytes(id, client))
  if (kits.length === 0) return withoutKit(registry)
  const findings = gapsOfKits(registry, kits).map(({ kind, keyset, isOutOfDate, message }): Finding => ({
    code: isOutOfDate ? 'kit-out-of-date' : 'kit-cannot-open',
    severity: isOutOfDate ? 'warning' : 'info',
    subject: keyset === undefined ? kind : `keyset ${toHex(keyset)}`,
    says: isOutOfDate ? `a recovery kit is out of date: ${message}` : message,
    action: isOutOfDate
      ? `have ${kind === 'operators' ? 'each operator' : 'one of its readers'} run ${createKit}`
      : undefined,
  }))
  if (token === undefined) return findings
  const says = 'no kit holds an operator key that is in a token, so a restore needs the token or a backup of it'
  return [...findings, { code: 'kit-cannot-open', severity: 'info', subject: 'token', says }]
}

function withoutKit(registry: Registry): Finding[] {
  const alone = registry.keysets().filter(({ readers }) => readers.size === 1)
  const { quorum, recovery } = registry.operatorSet
  const risks = [
    ...alone.map(({ id }) => describeKeyset(registry, id)),
    ...(recovery === undefined && quorum.keys.length === quorum.threshold ? ['the right to operate the cluster'] : []),
  ]
  const loss = risks.length === 0 ? '' : `, so the loss of one keyring loses ${risks.join('; ')}`
  const says = `the cluster has no recovery kit${loss}`
  return [
    {
      code: 'no-recovery-kit',
      severity: 'info',
      subject: 'keys',
      says,
      action: `run ${createKit}, and keep the file offline`,
    },
  ]
}
