/** Collects warnings of replicas for an operator. Each appears once, even if several replicas report it. */

/**
 * @param replicas - those that answered. `warnings` are a replica's unverified statements about itself and others.
 * @returns lines to print below a status; none if there are no warnings.
 */
export function warningLines(
  replicas: readonly { readonly peerId: string; readonly api: string; readonly warnings: readonly string[] }[],
): string[] {
  const all = replicas.flatMap(({ peerId, api, warnings }) =>
    // Uses the same words as the other replicas, so that equal warnings are recognised.
    warnings.map((warning) => warning.replace('this replica', `replica ${peerId}${api === '' ? '' : ` (${api})`}`)),
  )
  return [...new Set(all)].map((warning) => `Warning: ${warning}.`)
}
