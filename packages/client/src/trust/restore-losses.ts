/**
 * A restore of the cluster removes everything after its backup. A client that has verified more must stop, unless its trust
 * policy names the new generation or a later one.
 */
import { equalBytes, PolicyError, VerificationError } from '@cipherlog/core'
import type { GroupEntry, Seen } from '@cipherlog/format'
import { isLostTree, tailOf, type OpenedGroupStart, type PolicyView } from '@cipherlog/registry'
import type { TrustedState } from './trusted-state.ts'

/**
 * @param groupEnd - where the backup ends a group; undefined for the root log.
 * @throws PolicyError `ERR_POLICY_RESTORED`, VerificationError `ERR_VERIFY_SPLIT_VIEW`, each with the evidence.
 */
export function checkNothingLost(
  { newest: head, origin }: TrustedState,
  { start, signed }: OpenedGroupStart,
  groupEnd?: Seen,
): void {
  if (head === undefined) return
  const { registryHead, generation } = start
  const end = groupEnd ?? start.end
  const tail = tailOf({ groupStarts: [{ start }] }, origin)
  const details = {
    origin,
    generation,
    knownSize: head.treeSize,
    knownCheckpoint: head.checkpoint,
    restoredSize: tail?.held ?? end.treeSize,
    groupStart: signed,
  }
  const leaves = `${details.restoredSize} leaves${groupEnd === undefined ? '' : ` in ${origin}`}`
  // A client may first read a group after its end, and then stores a later registry head with it.
  if (
    head.treeSize > end.treeSize ||
    isLostTree(tail, head) ||
    (groupEnd === undefined && head.number > registryHead.number)
  ) {
    throw new PolicyError(
      'ERR_POLICY_RESTORED',
      `The cluster was restored from a backup of ${leaves}, but this client has verified ${head.treeSize}: the later leaves are lost. Keep both checkpoints; to accept the loss, ${howToAccept(generation)}.`,
      { details },
    )
  }
  if (head.treeSize === end.treeSize && !equalBytes(head.rootHash, end.rootHash)) {
    throw new VerificationError(
      'ERR_VERIFY_SPLIT_VIEW',
      `The cluster was restored from a log of ${leaves} that differs from the one this client has verified; keep both: they show a fork.`,
      { details },
    )
  }
}

/** As {@link checkNothingLost}, for each group that a restore of the cluster has ended. */
export async function checkGroupsKept(
  { groupStarts, trustPolicy }: PolicyView,
  entries: readonly GroupEntry[],
  trustedStateOf: (entry: GroupEntry) => Promise<TrustedState>,
): Promise<void> {
  for (const opened of groupStarts.filter(({ start }) => start.generation > trustPolicy.generation)) {
    for (const { group, end } of opened.start.groups ?? []) {
      const entry = entries.find((each) => equalBytes(each.group, group))
      if (entry !== undefined) checkNothingLost(await trustedStateOf(entry), opened, end)
    }
  }
}

/**
 * A log may be restored twice. The generation of the other attempt is then missing from the policy chain, with all its writes.
 * @param ended - the trusted state of the log that the group start continues.
 * @throws PolicyError `ERR_POLICY_RESTORED`; `ERR_POLICY_GENERATION` if the client knows the higher generation.
 */
export function checkSameBranch({ next }: TrustedState, { start, signed }: OpenedGroupStart, policy: PolicyView): void {
  const { generation, trustPolicy } = policy
  if (next === undefined || next === start.generation || next < trustPolicy.generation) return
  if (next > generation) {
    throw new PolicyError(
      'ERR_POLICY_GENERATION',
      `This client has verified generation ${next}, but the replica serves generation ${generation} from another restore; connect to a replica of generation ${next}. If that was given up, move this client's memory file away to accept the loss.`,
      { details: { generation, next } },
    )
  }
  throw new PolicyError(
    'ERR_POLICY_RESTORED',
    `The cluster was restored again, without generation ${next}, which this client has verified: its leaves are lost. To accept the loss, ${howToAccept(generation)}.`,
    { details: { origin: policy.originOf(next), generation, restoredSize: 0, groupStart: signed } },
  )
}

const howToAccept = (generation: number): string =>
  `move this client's memory file away, or set the generation of the trust policy to ${generation}`
