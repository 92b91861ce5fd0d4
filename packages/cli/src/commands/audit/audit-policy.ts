/** `cipherlog audit policy`: prints the keys with which other tools can verify the log, in C2SP's formats. */
import { join } from 'node:path'
import { readProfile } from '@cipherlog/client/profile'
import { clusterFiles } from '@cipherlog/cluster/layout'
import { readBytes, readTrustPolicy } from '@cipherlog/common/files'
import { encode, errorCode, toHex } from '@cipherlog/core'
import type { TrustPolicy } from '@cipherlog/format'
import type { PolicyView } from '@cipherlog/registry'
import type { CliCommand, Context } from '../../session/context.ts'
import { bestEffort, withAnonymousClient } from '../../session/session.ts'

export function addAuditPolicy(audit: CliCommand): void {
  audit
    .command('policy')
    .description("print the log's tlog-policy and verifier keys, for witnesses and other C2SP tools")
    .onClosedPipe('stop')
    .handle(async (context) => {
      const [{ noteKeysOf, PolicyView }, { formatVkey, parseVkey }] = await Promise.all([
        import('@cipherlog/registry'),
        import('@cipherlog/merkle/verify'),
      ])
      const trustPolicy = await readTrustPolicy((await readProfile(context.directory)).trustPolicyFile)
      const { found, size } = await currentPolicy(context, trustPolicy)
      const policy = new PolicyView({ ...found, trustPolicy, witnesses: trustPolicy.witnesses.map(parseVkey) })
      const { origin } = policy
      const names = { origin, clusterName: policy.genesis.name }
      const sets = policy.setsFor(size)
      const keys = new Map(
        sets.flatMap((set) => {
          const { log } = noteKeysOf(set, names)
          return set.members.map(({ peerId }, i) => [toHex(peerId), formatVkey(log[i]!)] as const)
        }),
      )
      const policies = policy.tlogPolicies(size)
      const logKeys = [...keys].map(([peerId, vkey]) => ({ peerId, vkey }))
      context.output.result({ origin, size, policies, logKeys }, policies.join('\n').trimEnd())
      context.output.note(
        [
          ...(policies.length > 1 ? ['Replicas are being replaced: both policies must hold for this size.'] : []),
          'For a tool that takes a single key, use the key of the replica whose checkpoint it reads:',
          ...logKeys.map(({ peerId, vkey }) => `  ${peerId}  ${vkey}`),
        ].join('\n'),
      )
    })
}

/**
 * The policy that the replicas have published, even if no witness has signed yet. Before the first start, the policy of
 * the genesis.
 */
async function currentPolicy(
  context: Context,
  trustPolicy: TrustPolicy,
): Promise<{ readonly found: Pick<PolicyView, 'openedGenesis' | 'cosignerSets'>; readonly size: number }> {
  try {
    return await withAnonymousClient(
      context,
      ({ view: { current } }) => Promise.resolve({ found: current.policy, size: current.checkpoint.size }),
      bestEffort,
    )
  } catch (error) {
    if (errorCode(error) !== 'ERR_UNAVAILABLE') throw error
    const [{ openPolicyChain }, { policyChain }] = await Promise.all([
      import('@cipherlog/registry'),
      import('@cipherlog/format'),
    ])
    const signedGenesis = await readBytes(join(context.directory, clusterFiles.genesis))
    context.output.note(
      'No replica answers: these are the keys of the genesis. If replicas were added since, ask again later.',
    )
    return { found: openPolicyChain(encode(policyChain, [signedGenesis, []]), trustPolicy), size: 2 }
  }
}
