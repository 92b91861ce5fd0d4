/**
 * Decides what `cipherlog verify` trusts.
 *
 * Invariant: only `--policy`, `--known` and a named cluster directory give trust. The sender of a file can put a policy beside it, even
 * in a hidden folder with the default name.
 */
import { UsageError } from '@cipherlog/common/exit-codes'
import { readTrustPolicy } from '@cipherlog/common/files'
import { CipherlogError, equalBytes, PolicyError, toHex } from '@cipherlog/core'
import { exists } from '@cipherlog/core/files'
import type { TrustPolicy } from '@cipherlog/format'
import { decodeTrustPolicy, encodeTrustPolicy } from '@cipherlog/registry'
import { knownFrom, pairBundles, type Known } from '@cipherlog/verify/evidence'
import { recognise, type Input } from './inputs.ts'

export interface TrustSources {
  readonly policy: string | undefined
  readonly known: string | undefined
  /** The customer's command in the bundle of a known receipt. */
  readonly command: number | undefined
  /** The trust policy of the cluster directory, which need not exist. */
  readonly directoryPolicy: string
  /** Undefined for the default directory. */
  readonly directoryNamedBy: 'option' | 'environment' | undefined
}

export interface Trust {
  readonly trustPolicy: TrustPolicy
  /** The file that has given it. */
  readonly source: string
  readonly known?: Known & { readonly name: string; readonly isReceipt: boolean; readonly bundle?: Uint8Array }
}

/** @param inputs - only the bundle of a known receipt is taken from them, which that receipt authenticates. */
export async function trustFrom(sources: TrustSources, inputs: readonly Input[]): Promise<Trust> {
  const { directoryPolicy, known: name } = sources
  const source = sources.policy ?? ((await exists(directoryPolicy)) ? directoryPolicy : undefined)
  const trustPolicy = source === undefined ? undefined : await readTrustPolicy(source)
  if (name === undefined) {
    if (source !== undefined && (sources.policy ?? sources.directoryNamedBy) !== undefined)
      return { trustPolicy: trustPolicy!, source }
    throw new UsageError(
      'Say which cluster you trust: give its trust policy with --policy, a disclosure or receipt that you have kept with --known, or your own cluster directory with --dir. Never use a file that has arrived with those that you verify.',
    )
  }
  const { parts, isReceipt } = await readKnown(name, sources.command, inputs)
  const under = (policy: TrustPolicy | undefined, from: string): Trust => {
    const known = naming(name, () => knownFrom({ ...parts, trustPolicy: policy }))
    return { trustPolicy: known.trustPolicy, source: from, known: { ...known, name, isReceipt, bundle: parts.bundle } }
  }
  if (sources.policy !== undefined || (sources.directoryNamedBy === 'option' && source !== undefined))
    return under(trustPolicy, source!)
  // A customer may run a cluster of their own in this folder. If it is the same one, its policy may demand witnesses.
  const own = under(undefined, name)
  return trustPolicy && equalBytes(trustPolicy.cluster, own.trustPolicy.cluster) ? under(trustPolicy, source!) : own
}

async function readKnown(name: string, command: number | undefined, inputs: readonly Input[]) {
  const file = await recognise(name)
  if (file.is !== 'receipt' && file.is !== 'disclosure')
    throw new UsageError(`${name} is neither a disclosure nor a receipt, which --known needs.`)
  if (file.damage !== undefined) throw new CipherlogError(file.damage.code, `${name}: ${file.damage.message}`)
  if (file.is === 'disclosure') return { parts: { file: file.bytes, bundle: undefined }, isReceipt: false }
  const beside = (await exists(`${name}.bundle`)) ? [await recognise(`${name}.bundle`)] : []
  const candidates = [...beside, ...inputs].filter((each) => 'bytes' in each)
  const bundle = pairBundles([file], candidates).pairs[0]!.bundle?.bytes
  // Without the bundle, the export of any other tenant would pass.
  if (bundle === undefined)
    throw new UsageError(`The receipt ${name} needs its unchanged bundle, as ${name}.bundle or among the inputs.`)
  return { parts: { file: file.bytes, bundle, command }, isReceipt: true }
}

function naming<T>(name: string, read: () => T): T {
  try {
    return read()
  } catch (cause) {
    if (!(cause instanceof CipherlogError)) throw cause
    throw new CipherlogError(cause.code, `--known ${name}: ${cause.message}`, { cause })
  }
}

/** @returns the failure of a trust policy among the inputs, unless it is a copy of the trusted one. */
export function distrust(bytes: Uint8Array, { trustPolicy, source }: Trust): CipherlogError | undefined {
  if (equalBytes(bytes, encodeTrustPolicy(trustPolicy))) return undefined
  const { cluster } = decodeTrustPolicy(bytes)
  if (!equalBytes(cluster, trustPolicy.cluster))
    return new PolicyError(
      'ERR_POLICY_GENESIS',
      `This trust policy names the cluster ${toHex(cluster)}, which is not that of ${source}. Do not use it.`,
    )
  return new UsageError(
    `This trust policy makes other demands than ${source}, and is not used. If it is your own, give it with --policy. Otherwise leave it out.`,
  )
}
