/**
 * Creates a cluster: the genesis, signed by the holders of its keys, and the trust policy that pins it.
 *
 * Answer keys stay on their replicas. Each proves possession for exactly this genesis, here or on another machine.
 */
import { majorityOf, refuseUnknownOptions, systemClock, type Clock, type OptionsOf } from '@cipherlog/core'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import {
  formatVersion,
  modes,
  roles,
  type Circuit,
  type CosignerMember,
  type Genesis,
  type Limits,
  type TrustPolicy,
} from '@cipherlog/format'
import { limits as limitsCodec } from '@cipherlog/format/genesis'
import {
  assembleGenesis,
  clusterOf,
  defaultLimits,
  openGenesis,
  partitionErasuresSince,
  policyOfCluster,
  possessionOf,
  rulesVersionMax,
  writesSince,
  type Possession,
} from '@cipherlog/registry'

export { defaultLimits } from '@cipherlog/registry'

export interface GenesisOptions {
  /** `[a-z0-9.-]+(/[a-z0-9.-]+)*`, at most 128 bytes. It is public and never changes. */
  readonly name: string
  readonly mode: keyof typeof modes
  /** The replicas' public keys, 1 to 7, from `cipherlog-node keygen`. */
  readonly members: readonly CosignerMember[]
  /** Number of replicas whose cosignatures a checkpoint needs; default: a majority. */
  readonly quorum?: number
  /**
   * Returns a replica's proof of possession of its answer key: `possessionOf(answerSecret, roles.answer, cluster)`, 64
   * bytes. Called once for each member.
   */
  readonly answerPossession: (claim: {
    readonly cluster: Uint8Array
    readonly member: CosignerMember
    readonly index: number
  }) => Uint8Array | Promise<Uint8Array>
  /** Ed25519 seeds of the operators in the order of their indexes, and the number that must sign. */
  readonly operators: { readonly threshold: number; readonly secretKeys: readonly Uint8Array[] }
  /** Offline keys that may replace the operators after a delay of log time. */
  readonly recovery?: {
    readonly threshold: number
    readonly secretKeys: readonly Uint8Array[]
    readonly delayMs: number
  }
  /** Circuits whose proofs are accepted; `production` refuses those without a ceremony. */
  readonly circuits?: readonly Circuit[]
  readonly limits?: Partial<Limits>
  /** 5, 7 or 8. Default: the newest that this software knows. */
  readonly rulesVersion?: number
  readonly clock?: Clock
}

export interface CreatedGenesis {
  /** CBOR [genesis, possessions]: the file with which every replica starts. */
  readonly signedGenesis: Uint8Array
  readonly genesis: Genesis
  /** The id of the cluster: the SHA-256 of the genesis, 32 bytes. */
  readonly cluster: Uint8Array
  /** Pins the genesis and has no outside witnesses. Add them, if there are any, before you pass the policy on. */
  readonly trustPolicy: TrustPolicy
}

/**
 * Makes and checks a genesis.
 * @throws RangeError on values that the format does not allow; VerificationError `ERR_VERIFY_GENESIS_*` if it would be
 *   refused: keys used twice, a quorum below a majority, a bad proof of possession, a development circuit.
 */
export async function createGenesis(options: GenesisOptions): Promise<CreatedGenesis> {
  refuseUnknownOptions('createGenesis', options, {
    name: true,
    mode: true,
    members: true,
    quorum: true,
    answerPossession: true,
    operators: { threshold: true, secretKeys: true },
    recovery: { threshold: true, secretKeys: true, delayMs: true },
    circuits: true,
    limits: limitsCodec,
    rulesVersion: true,
    clock: true,
  } satisfies OptionsOf<typeof options>)
  checkFirstRules(options.rulesVersion)
  const { members, operators, recovery, clock = systemClock } = options
  const genesis: Genesis = {
    version: formatVersion,
    createdAt: clock.now(),
    mode: modes[options.mode],
    name: options.name,
    rulesVersion: options.rulesVersion ?? rulesVersionMax,
    limits: { ...defaultLimits, ...options.limits },
    operators: quorumOf(operators),
    cosigners: { members: [...members], quorum: options.quorum ?? majorityOf(members.length) },
    circuits: [...(options.circuits ?? [])],
    ...(recovery && { recovery: { keys: quorumOf(recovery), delayMs: recovery.delayMs } }),
  }
  const cluster = clusterOf(genesis)
  const ownPossessions = (role: 1 | 2, secretKeys: readonly Uint8Array[]) =>
    secretKeys.map((secretKey, index): Possession => [role, index, possessionOf(secretKey, role, cluster)])
  const answers = await Promise.all(
    members.map(async (member, index): Promise<Possession> => [
      roles.answer,
      index,
      await options.answerPossession({ cluster, member, index }),
    ]),
  )
  const signedGenesis = assembleGenesis(genesis, [
    ...ownPossessions(roles.operator, operators.secretKeys),
    ...ownPossessions(roles.recovery, recovery?.secretKeys ?? []),
    ...answers,
  ])
  openGenesis(signedGenesis)
  return { signedGenesis, genesis, cluster, trustPolicy: policyOfCluster(cluster) }
}

/** @throws RangeError unless a new cluster may begin under these rules. */
export function checkFirstRules(rulesVersion: number = rulesVersionMax): void {
  const allowed = [writesSince, partitionErasuresSince, rulesVersionMax]
  if (allowed.includes(rulesVersion)) return
  throw new RangeError(`a new cluster begins with one of the rules ${allowed.join(', ')}, not ${rulesVersion}`)
}

function quorumOf({ threshold, secretKeys }: GenesisOptions['operators']): Genesis['operators'] {
  return { threshold, keys: secretKeys.map(publicKeyOf) }
}
