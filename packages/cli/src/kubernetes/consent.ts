/** Shows the operator what is about to be signed, and asks for confirmation. */
import { hostOf, type Release } from '@cipherlog/cluster/helm/release'
import { UsageError } from '@cipherlog/common/exit-codes'
import { toHex } from '@cipherlog/core'
import type { CosignerMember } from '@cipherlog/format'
import type { Context } from '../session/context.ts'
import { confirm } from '../session/confirm.ts'
import type { Pod } from './pods.ts'

export interface Consent {
  /** Do not ask. */
  readonly yes?: boolean
}

/** @throws UsageError unless the operator agrees. */
export async function requireConsent(context: Context, { yes = false }: Consent, question: string): Promise<void> {
  if (yes || (await confirm(context, question))) return
  throw new UsageError('Nothing was signed. To sign without a question, add --yes.')
}

interface Shown {
  readonly pod: Pod
  readonly member: CosignerMember
  readonly kind: 'add' | 'zone'
  readonly replaces?: string | undefined
}

/** The public keys are shown whole. They are no longer than fingerprints, and the log of the pod has the same ones. */
export function showRequests({ output }: Context, release: Release, changes: readonly Shown[]): void {
  const requests = changes.map(({ pod, member, kind, replaces }) => {
    return { pod: pod.name, kind, replaces, address: hostOf(release, pod.ordinal), zone: pod.zone, ...member }
  })
  const blocks = requests.map(({ pod, kind, replaces, address, zone = 'none', ...member }) => {
    const request = replaces === undefined ? 'asks to join' : `has a new volume, and asks to REPLACE node ${replaces}`
    return [
      `Pod ${pod} ${kind === 'zone' ? 'is a member, and gets its zone' : request}:`,
      `  node          ${toHex(member.peerId)}`,
      `  address       ${address}`,
      `  zone          ${zone}`,
      `  TLS key       ${toHex(member.tlsKey)}`,
      `  log key       ${toHex(member.logKey)}`,
      `  cosigner key  ${toHex(member.cosignerKey)}`,
      `  answer key    ${toHex(member.answerKey)}`,
    ].join('\n')
  })
  output.result({ requests }, blocks.length === 0 ? 'No pod asks to join.' : `${blocks.join('\n\n')}\n`)
}
