/** Says what the page would trust if the user vouched for some files. It runs in the auditor's worker. */
import { CipherlogError, toHex } from '@cipherlog/core'
import { splitOrigin, type TrustPolicy } from '@cipherlog/format'
import { decodeTrustPolicy } from '@cipherlog/registry'
import { knownFrom, pairBundles, type Known } from '@cipherlog/verify/evidence'
import type { KeptFile } from '../../shell/user-trust.ts'
import { checkReceipt } from '../receipt-steps.ts'
import type { Companions, NamedBytes } from './look.ts'

export interface OwnFiles {
  /** Trust policies come first, because the other files must fit them. */
  readonly files: readonly KeptFile[]
  readonly invalid: readonly { readonly name: string; readonly why: string }[]
}

/** @param policy - the user's. A file of its cluster must be valid under it, and the caller refuses any other cluster. */
export function ownFiles(companions: Companions, policy: TrustPolicy | undefined): OwnFiles {
  const { policies, receipts, bundles, disclosures, reports } = companions
  const none = { partitions: [], checkpoints: [] }
  const files: KeptFile[] = policies.map(({ name, bytes }) => ({
    ...none,
    name,
    cluster: toHex(decodeTrustPolicy(bytes).cluster),
    policy: bytes,
  }))
  const invalid: OwnFiles['invalid'][number][] = []
  const add = ({ name, bytes, damage }: NamedBytes, rest: (known: Known) => Partial<KeptFile>) => {
    if (damage !== undefined) return void invalid.push({ name, why: damage.message })
    try {
      const known = knownFrom({ file: bytes })
      const { trustPolicy, checkpoint } = known
      const cluster = toHex(trustPolicy.cluster)
      if (policy !== undefined && toHex(policy.cluster) === cluster) knownFrom({ file: bytes, trustPolicy: policy })
      files.push({ ...none, name, cluster, checkpoints: [checkpoint], event: known.event, ...rest(known) })
    } catch (error) {
      if (!(error instanceof CipherlogError)) throw error
      invalid.push({ name, why: error.message })
    }
  }
  for (const each of disclosures)
    add(each, ({ partitionId: id, namespace }) => ({
      partitions: id === undefined ? [] : [{ id, namespace: namespace!, commands: [] }],
    }))
  for (const { receipt, bundle } of pairBundles(receipts, bundles).pairs) {
    const { bytes } = receipt
    add(receipt, () => {
      if (bundle === undefined) return { receipt: bytes }
      const { partitions } = checkReceipt(bytes, undefined, bundle.bytes)
      const command = partitions.length === 1 ? partitions[0]!.commands[0] : undefined
      return {
        partitions,
        ...(command !== undefined && { event: knownFrom({ file: bytes, bundle: bundle.bytes, command }).event }),
      }
    })
  }
  for (const { name, seen } of reports)
    files.push({ ...none, name, cluster: splitOrigin(seen[0]!.origin).folder.split('/')[0]!, checkpoints: seen })
  return { files, invalid }
}
