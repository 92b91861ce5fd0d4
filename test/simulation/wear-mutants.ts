/** Faults that ordinary wear brings out. The simulator must notice each with `--wear`; see mutants.ts. */
import type { Mutant } from './mutants.ts'

export const wearMutants: readonly Mutant[] = [
  {
    name: 'own-trail-forgotten',
    about:
      'a replica that installs a snapshot forgets its leaves, and looks at its files only if a peer claims earlier ones',
    source: '0.3.0: after a rolling restart no node had the old leaves, although no file was lost',
    patches: [
      {
        file: 'packages/storage/src/trail/trail-from.ts',
        find: '  if (size >= tileWidthMax) await writeTrailHeld(',
        replace: '  if (size < 0) await writeTrailHeld(',
      },
      {
        file: 'packages/server/src/pipeline/repair/backfill.ts',
        find: '    const asked = peers().join()\n',
        replace:
          '    if (!peers().some((peer) => (this.#options.trailFromOf(peer) ?? Infinity) < trail.trailFrom)) return undefined\n' +
          '    const asked = peers().join()\n',
      },
    ],
    caughtBy: 'wear',
    seeds: 15,
    says: /no whole trail on every replica|no (removal|erasure|read by a new client|writes while a node is down)/,
  },
  {
    name: 'future-note-kept',
    about: 'a published note gives way only to a later time',
    source: '0.3.0: clocks that were ahead for 23 seconds locked all clients out',
    patches: [
      {
        file: 'packages/server/src/pipeline/publish/publisher.ts',
        find: '    if (quorumTimeOf(times, secondsMax) > quorumTimeOf(published.times, secondsMax)) return true\n',
        replace: '    void secondsMax\n',
      },
    ],
    caughtBy: 'wear',
    seeds: 10,
    says: /no read by a new client after the clocks were corrected/,
  },
  {
    name: 'stamps-from-own-clocks',
    about: 'the clocks of its members alone decide the time of a log',
    source: '0.4.0: two wrong clocks of five stopped a group for a year',
    patches: [
      {
        file: 'packages/server/src/pipeline/cluster-time.ts',
        find: 'clock.cluster?.stampNow() ?? steadyNow(clock)',
        replace: 'steadyNow(clock)',
      },
      {
        file: 'packages/server/src/pipeline/cluster-time.ts',
        find: 'clock.cluster?.stampMax() ?? Infinity',
        replace: 'clock && Infinity',
      },
    ],
    caughtBy: 'wear',
    seeds: 15,
    says: /stamped a log time that no right clock allows/,
  },
  {
    name: 'rot-stops-replica',
    about: 'a replica that reads a damaged leaf stops',
    source: '0.3.0: with one rotten bit on each of two nodes, an export stopped both',
    patches: [
      {
        file: 'packages/storage/src/trail/file-trail.ts',
        find: "    return new CipherlogError('ERR_UNAVAILABLE', message, { cause })\n",
        replace: '    return new InvariantViolation(message)\n',
      },
    ],
    caughtBy: 'wear',
    seeds: 10,
    says: /stopped for no fault of its disk/,
  },
  {
    name: 'follower-stores-all',
    about: 'a follower stores every entry, however full its disk is',
    source: '0.4.0: followers ran out of space, and could not start again',
    patches: [
      {
        file: 'packages/server/src/pipeline/space/follower-space.ts',
        find: 'if (!this.#fits(demand)) {',
        replace: 'if (!this.#fits(demand) && bytes < 0) {',
      },
    ],
    caughtBy: 'wear',
    seeds: 20,
    says: /stopped for no fault of its disk/,
  },
  {
    name: 'full-leader-stays',
    about: 'a full leader refuses writes for which the other members have room',
    source: '0.4.0: one full disk stopped the writes of each log that its node led',
    patches: [
      {
        file: 'packages/server/src/pipeline/consensus/leader-exit.ts',
        find: 'this.#attempts >= attemptsMax',
        replace: 'this.#attempts >= 0',
      },
    ],
    caughtBy: 'wear',
    seeds: 20,
    says: /One full disk has stopped/,
  },
  {
    name: 'trails-not-scrubbed',
    about: 'the scrubber reports nothing that it finds',
    source: '0.3.0: rot stayed until a backup or a reader met it',
    patches: [
      {
        file: 'packages/storage/src/trail/file-trail.ts',
        find: '    if (isDamaged) this.#damage.set(tile, report!.wrong ?? bodyPath(tile))\n',
        replace: '    void isDamaged\n',
      },
    ],
    caughtBy: 'wear',
    firstSeed: 3,
    seeds: 5,
    says: /A trail stays damaged/,
  },
  {
    name: 'partition-not-indexed',
    about: 'the trail index has no term for the partition of a name, so an erasure does not find its values',
    source: 'docs/reference/protocol.md "Erasure of a partition"',
    patches: [
      {
        file: 'packages/server/src/pipeline/trail-index/terms.ts',
        find: 'terms.push(keyTerm(partition))',
        replace: 'void partition',
      },
    ],
    caughtBy: 'wear',
    seeds: 5,
    says: /An erased body is in a trail/,
  },
  {
    name: 'later-values-erased',
    about: 'the erasure of a partition also hides the values that are written after it',
    source: 'docs/reference/protocol.md "Erasure of a partition"',
    patches: [
      {
        file: 'packages/machine/src/state/erased-partitions.ts',
        find: '  if (!isAfter(erasure, value)) return bytes\n',
        replace: '',
      },
    ],
    caughtBy: 'wear',
    seeds: 10,
    says: /wrong records of a tenant/,
  },
]
