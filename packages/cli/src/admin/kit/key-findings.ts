/** Judges whether the keys of a cluster would survive a loss, for `doctor`, `backup test` and commands that make keys. */
import type { Cipherlog, Keyring } from '@cipherlog/client'
import { describeKeyset, describeVersions, gapsOfKits, kitsBeside, kitsOf } from '@cipherlog/client/recovery-kit'
import { equalBytes, toHex } from '@cipherlog/core'
import type { Registry } from '@cipherlog/registry'
import type { Finding } from '../doctor/finding.ts'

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

/** Warns of the secrets that a command has made and that no share on the log repeats, and of a keyring that is nearly full. */
export function keyringWarnings(
  { keyring, cluster, view }: Cipherlog,
  before: Keyring['entries'],
  file: string,
): string[] {
  const { registry } = view.current
  const known = new Set(before.flatMap((entry) => (entry.type === 'keyVersion' ? [entry.secret] : [])))
  const made = keyring.of('keyVersion', cluster).filter((entry) => !known.has(entry.secret) && !keyring.isShared(entry))
  const names = made.map(({ keyset, keyEpoch }) => describeVersions(registry, { keyset, keyEpochs: [keyEpoch] }))
  const advice = kitsOf(registry).length > 0 ? '' : `, or run ${createKit}, which covers later versions too`
  const warnings =
    made.length === 0 ? [] : [`${file} holds the only copy of ${names.join('; ')}. Back up the keyring now${advice}.`]
  if (made.length > 0 && keyring.fullness >= 0.8) {
    const percent = Math.floor(100 * keyring.fullness)
    warnings.push(
      `The keyring is ${percent}% full. Make room with \`cipherlog keys destroy\`, or run ${createKit}, after which new versions need no room.`,
    )
  }
  return warnings
}

/** Warns if each later version of a keyset will exist in one keyring only. */
export function scheduleWarnings(registry: Registry, keyset: Uint8Array): string[] {
  const { suite, readers } = registry.keyset(keyset)!
  if (readers.size !== 1 || kitsBeside(registry, suite, [...readers.values()]).length > 0) return []
  const advice = kitsOf(registry).length > 0 ? '' : `, or run ${createKit} once`
  return [
    `Each rotation will put the only copy of its secret into the keyring that runs it. Never rotate with a temporary copy of the keyring. Back up the keyring after each rotation${advice}.`,
  ]
}
