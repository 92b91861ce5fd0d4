/** Tells the members of a log from the other peers in a replica's status. */

/**
 * A replica also lists the peers in its configuration file, which may have been removed since. One that is still joining knows no
 * members, so all its peers count.
 */
export function membersAmong<P extends { readonly voter?: boolean | undefined; readonly learner: boolean }>(
  peers: readonly P[],
): readonly P[] {
  const members = peers.filter(({ voter, learner }) => voter === true || learner)
  return members.length === 0 ? peers : members
}
