/**
 * Known bugs of everything around the Raft core: log on disk, snapshots, pipeline, ledger, caches and signatures. The
 * whole-system simulator must notice each; see mutants.ts.
 */
import type { Mutant } from './mutants.ts'

const pipeline = (name: string): string => `packages/server/src/pipeline/${name}.ts`
const snapshotPairs = 'packages/machine/src/logs/served-pairs.ts'
const scan = 'packages/storage/src/wal/scan.ts'
const segment = 'packages/storage/src/wal/segment.ts'

export const systemMutants: readonly Mutant[] = [
  {
    name: 'stream-stays-on-faulty-node',
    about: 'a replica that cannot follow its log keeps its streams open and silent',
    source: 'docs/coding/changes.md: a watch continues with another replica',
    patches: [
      {
        file: pipeline('read/log-tip'),
        find: 'const doubtMsMax = 3_000',
        replace: 'const doubtMsMax = Infinity',
      },
    ],
    caughtBy: 'system',
    seeds: 6,
    says: /no entry in an open stream/,
  },
  {
    name: 'interim-signed-before-sync',
    about: 'a replica sends its signature for an interim checkpoint while the head is still being written',
    source: 'docs/internals/design.md "Interim checkpoints": after a crash it could sign another root for that size',
    patches: [
      {
        file: pipeline('interim/interim-signer'),
        find: 'await (head.read()?.size',
        replace: 'await void (head.read()?.size',
      },
    ],
    caughtBy: 'system',
    seeds: 3,
    says: /before its head was durable/,
  },
  {
    name: 'condition-ignored',
    about: 'a write with a condition is applied, whatever the newest value is',
    source: 'docs/reference/protocol.md "Outcomes": of two writers that have read the same value one is rejected',
    patches: [
      {
        file: 'packages/machine/src/machines/kv.ts',
        find: '  return generation === position.generation && leaf === position.leaf && command === position.command\n',
        replace: '  return generation + leaf + command >= 0\n',
      },
    ],
    caughtBy: 'system',
    seeds: 30,
    says: /A write replaced what it had not read/,
  },
  {
    name: 'session-lost-in-snapshot',
    about: 'snapshots lack the clients’ sessions, so a replica that installs one no longer knows what was answered',
    source: 'docs/reference/protocol.md "Client sessions": they are part of the state, or a retry is applied twice',
    patches: [
      {
        file: snapshotPairs,
        find: '  return withoutExpired(pairs, logTime, onExpired)\n',
        replace:
          '  return filtered(withoutExpired(pairs, logTime, onExpired), ([key]) => ![0x68, 0x73].includes(key[0]!))\n',
      },
    ],
    caughtBy: 'system',
    seeds: 10,
    // Or its tree stops growing, because it refuses bundles of sessions that it does not know.
    says: /different trees of one log|different states of one tree|no one leader and equal replicas|signed another state than a replay/,
  },
  {
    name: 'torn-tail-cut-of-acknowledged-record',
    about: 'recovery takes any damaged record at the end of the log for a torn write and cuts it',
    source: 'etcd#6191, #11488; a flip in the last acknowledged record looks like a torn tail',
    patches: [
      {
        file: scan,
        find: '    if (copyCount > raws) return false\n',
        replace: '',
      },
      {
        file: scan,
        find: 'return refsEnd <= walSegmentHeaderBytes + raws * layout.headerBytes',
        replace: 'return raws >= 0',
      },
      {
        file: scan,
        find: '    // If the bytes are equal, one check is enough.\n',
        replace: "    if (own === undefined && this.#isTorn()) return this.#stopAt('a record is incomplete')\n",
      },
    ],
    caughtBy: 'system',
    seeds: 30,
    says: /another log than its disk had acknowledged/,
  },
  {
    name: 'apply-ahead-of-own-disk',
    about: 'a replica applies what is committed before it is on its own disk',
    source: 'docs/internals/design.md "What is durable when": applied <= min(commit, durable)',
    patches: [
      {
        file: 'packages/raft/src/core.ts',
        find: 'return Math.min(this.commit, this.writes.durableIndex)',
        replace: 'return this.commit',
      },
    ],
    caughtBy: 'system',
    seeds: 5,
    says: /own disk may not hold/,
  },
  {
    name: 'log-without-fsync',
    about: 'the log is written and never synced',
    source: 'Jepsen NATS 2.12.1: fsync every two minutes',
    patches: [
      { file: segment, find: 'disk.open(names.refs, { durable: true })', replace: 'disk.open(names.refs)' },
      { file: segment, find: 'disk.open(names.wal, { durable: true })', replace: 'disk.open(names.wal)' },
    ],
    caughtBy: 'system',
    seeds: 10,
    says: /another log than its disk had acknowledged|in doubt for no damage/,
  },
  {
    name: 'ack-ahead-of-the-log',
    about: 'the pipeline tells the core that an append is durable when it has only been handed to the disk',
    source: 'etcd#14370; Jepsen NATS 2.12.1',
    patches: [
      {
        file: pipeline('consensus/raft-replicator'),
        find: 'const written = this.#installing === undefined ? write() : this.#installing.then(write)',
        replace:
          'const handed = (): Promise<void> => void write().catch((error: unknown) => this.#fail(error)) ?? Promise.resolve()\n' +
          '    const written = this.#installing === undefined ? handed() : this.#installing.then(write)',
      },
    ],
    caughtBy: 'system',
    seeds: 5,
    says: /left before it(s entry)? was durable/,
  },
  {
    name: 'retry-applied-again',
    about: 'a bundle that a client sends again because it had no answer is applied a second time',
    source: 'docs/reference/protocol.md "Client sessions"; Raft §6.3',
    patches: [
      {
        file: 'packages/machine/src/state/sessions.ts',
        find: '  if (equalBytes(open.digest, digest)) return answerOf(open)\n  if (firstSequence === open.firstSequence) {\n',
        replace:
          '  if (equalBytes(open.digest, digest)) return undefined\n  if (firstSequence === open.firstSequence) {\n',
      },
    ],
    caughtBy: 'system',
    seeds: 5,
    says: /on the log twice|two answers/,
  },
  {
    name: 'cache-by-statement',
    about: 'a replica that has verified one proof of a statement takes any other for it',
    source: 'docs/reference/protocol.md "Cached checks": good proof on the leader, then garbage',
    patches: [
      {
        file: 'packages/proof/src/cached-verifier.ts',
        find: 'concatBytes(numbers, verificationKeyDigest(verificationKey), statement, proof)',
        replace: 'concatBytes(numbers, verificationKeyDigest(verificationKey), statement, proof.subarray(0, 0))',
      },
    ],
    caughtBy: 'system',
    seeds: 50,
    says: /forged proof was applied|Two roots for one size/,
  },
  {
    name: 'claimed-root-taken-over',
    about: 'a replica signs the root that another one claims for a size, instead of the one it computed',
    source: 'docs/reference/protocol.md "Batches and checkpoints": marks make no claim about roots',
    patches: [
      {
        file: pipeline('publish/publisher'),
        find: '    const { size, rootHash, transition } = tree\n',
        replace:
          '    const { size, transition } = tree\n' +
          '    const claims = this.#options.setsFor(size).flatMap((set) => this.#signatures.by(set, size))\n' +
          '    const rootHash = claims[0]?.lines.rootHash ?? tree.rootHash\n',
      },
    ],
    caughtBy: 'system',
    seeds: 30,
    says: /signed a root that nobody computed|signed another root for this size/,
  },
  {
    name: 'read-without-quorum',
    about: 'a leader answers linearizable reads without asking whether it still leads',
    source: 'Raft §6.4: a deposed leader may not know that it is',
    patches: [
      {
        file: 'packages/raft/src/reads.ts',
        find: '(voter) => voter === id || confirmed.has(voter)',
        replace: '(voter) => voter === id || !confirmed.has(voter)',
      },
    ],
    caughtBy: 'system',
    seeds: 30,
    says: /Not linearizable/,
  },
  {
    name: 'read-before-applied',
    about: 'a linearizable read waits for the quorum, and not until what that confirmed is applied',
    source: 'Raft §6.4, step 4',
    patches: [
      {
        file: pipeline('replica'),
        find: 'await this.#apply.reached(await this.#options.replicator.readBarrier())',
        replace: 'await this.#options.replicator.readBarrier()',
      },
    ],
    caughtBy: 'system',
    firstSeed: 20,
    seeds: 30,
    says: /Not linearizable/,
  },
  {
    name: 'trail-without-sync',
    about: 'the database says how long the trail is before the trail is on the disk',
    source: 'docs/internals/design.md "What is durable when": trail first, then the database',
    patches: [
      {
        file: pipeline('apply/persistence'),
        find: 'await trail.flush({ sync: true })',
        replace: 'await trail.flush({ sync: false })',
      },
    ],
    caughtBy: 'system',
    seeds: 20,
    says: /lost part of its trail for no damage/,
  },
  {
    name: 'state-without-sync',
    about: 'a power loss takes the last batches of the database, and the log is compacted beyond them',
    source: 'LevelDB writes without sync unless it is told to',
    patches: [
      {
        file: 'packages/testkit/src/simulation/world/simulated-disk.ts',
        find: "persist: (batch) => this.#change(process, 'the state store', () => inner.persist(batch)),",
        replace:
          "persist: async (batch) => void this.#scheduler.after(1000, process, 'write-back', () => void inner.persist(batch)),",
      },
    ],
    caughtBy: 'system',
    seeds: 40,
    says: /stopped for no fault of its disk|different states of one tree/,
  },
  {
    name: 'takes-part-in-doubt',
    about: 'a replica that may have lost what it promised goes on as if it had not',
    source: 'docs/reference/formats/wal.md "Doubt"',
    patches: [
      {
        file: pipeline('consensus/raft-replicator'),
        find: 'if (this.#stopped || this.#recovering) return\n    try {',
        replace: 'if (this.#stopped) return\n    try {',
      },
    ],
    caughtBy: 'system',
    firstSeed: 33,
    seeds: 30,
    says: /A replica in doubt takes part/,
  },
]
