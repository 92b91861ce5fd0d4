/** The tests behind each guarantee, each part of a promise and each known attack. tiers.test.ts checks that CI runs them. */

/** Paths from the repository's root, by the name of what they test. */
export type TestsByName = Readonly<Record<string, readonly string[]>>

/** The names are those in the first column of docs/concepts/guarantees.md. `.ci/run` must run every one of these files. */
export const testsOfGuarantees: TestsByName = {
  // Fails if a planted value or a key appears in a file, a log line or a message of a node.
  Confidentiality: ['test/promises/integration/blind-servers.test.ts'],
  // Fails if a command with a wrong signature, grant or proof is applied, even if the leader has let it in.
  Authenticity: [
    'packages/machine/src/plan/refusals.test.ts',
    'packages/machine/src/verdicts.test.ts',
    'test/promises/integration/proofs.test.ts',
  ],
  // Fails if a write is acknowledged before it is synced, or a power loss, a kill or a damaged disk loses one.
  Durability: [
    'packages/raft/src/async-storage.test.ts',
    'test/promises/packages/server/crash-points.test.ts',
    'test/promises/integration/faults.test.ts',
  ],
  // Fails if the history of the clients under faults is not linearizable, or a deposed leader answers a read.
  Linearizability: ['test/promises/integration/faults.test.ts', 'packages/raft/src/read-index.test.ts'],
  // Fails if a transaction commits after a value that it has read has changed, takes effect in only some groups, or fits no serial order.
  'Strict serializability': [
    'test/promises/packages/client/one-log.test.ts',
    'test/promises/packages/client/two-phase.test.ts',
    'test/promises/packages/simulators.test.ts',
  ],
  // Fails if a retry sends other bytes, or the same bytes are applied twice.
  'Exactly once': [
    'packages/machine/src/state/sessions.test.ts',
    'packages/client/src/write/bundler.test.ts',
    'test/promises/integration/verdicts.test.ts',
  ],
  // Fails if an audit or a client accepts an edited, shortened, reordered or forked history.
  'Tamper evidence': ['test/promises/packages/mutations.test.ts', 'test/promises/integration/hostile-node.test.ts'],
  // Fails if a client accepts a stale, truncated or substituted registry.
  'Verified keys': ['packages/registry/src/registry-proof.test.ts', 'test/promises/integration/hostile-node.test.ts'],
  // Fails if the keyrings that open a new value are not those that `clients list` names.
  'Known readers': [
    'test/promises/integration/access.test.ts',
    'test/promises/integration/grants.test.ts',
    'test/promises/model.test.ts',
  ],
  // Fails if concurrent rotations or an older copy of a keyring lose a secret, or a destroyed secret stays.
  'Custody of keys': ['test/promises/packages/client/shared-keyring.test.ts', 'packages/operator/src/key-life.test.ts'],
  // Fails if right after `cluster add`, `replace` or `remove`, the crash of a minority stops a read or a write.
  'Changes of nodes': ['test/promises/model.test.ts', 'packages/cluster/src/members/group-safety.test.ts'],
  // Fails if a revoked client writes, stays a reader after a rotation, or returns with a restore.
  Revocation: [
    'test/promises/integration/verdicts.test.ts',
    'test/promises/integration/access.test.ts',
    'test/promises/integration/rescue.test.ts',
  ],
  // Fails if an erased value is served, or a byte of it or of its key stays in a node's files.
  Erasure: ['test/promises/erasures.test.ts', 'test/promises/model.test.ts'],
  // Fails if a command or a key event removes an event within its term, or an audit accepts its loss.
  Permanence: [
    'packages/machine/src/plan/permanence.test.ts',
    'test/conformance/audit/permanent-logs.test.ts',
    'test/promises/model.test.ts',
  ],
}

/** The parts of the threat model's promises. `.ci/run` must keep at least one file of each that is not a long test. */
export const testsOfPromises: TestsByName = {
  // Blind servers
  'nothing kept or sent': ['test/promises/integration/blind-servers.test.ts'],
  'a writer reads nothing through an index': ['test/promises/integration/dishonest-writer.test.ts'],
  'no module that can decrypt': ['test/promises/integration/blind-servers.test.ts'],
  'ciphertext for clients with a grant': [
    'test/promises/integration/granted-reads.test.ts',
    'packages/server/src/pipeline/read/read-permission.test.ts',
  ],
  'no import that can decrypt': ['test/repo/tidy.test.ts'],
  'equal values look different': ['packages/crypto/src/seal/value.test.ts'],

  // Checked before applied
  'every reason for refusal': ['packages/machine/src/plan/refusals.test.ts'],
  'every verdict': ['packages/machine/src/verdicts.test.ts'],
  'verdicts are functions of the log': [
    'packages/machine/src/determinism.test.ts',
    'packages/machine/src/plan/proofs.test.ts',
  ],
  'a faulty leader changes nothing': [
    'packages/server/src/pipeline/apply/apply-loop.test.ts',
    'test/promises/integration/proofs.test.ts',
  ],
  'range proofs': [
    'packages/crypto/src/zk/amount.test.ts',
    'packages/crypto/src/zk/range-proof.test.ts',
    'packages/crypto/src/zk/baby-jubjub.test.ts',
    'test/promises/amounts.test.ts',
  ],
  'Groth16 proofs': ['test/promises/packages/proof/engines.test.ts', 'test/promises/packages/circuits.test.ts'],

  // Tamper-evident
  'no byte changes unnoticed': [
    'test/conformance/audit/byte-flips.test.ts',
    'test/promises/packages/mutations.test.ts',
  ],
  'one replica that refuses, is silent, or gives a true answer of another log or time': [
    'test/promises/integration/false-answers.test.ts',
    'test/long/false-answers.test.ts',
  ],
  'one replica that alters its answers': ['test/promises/integration/faulty-replica.test.ts'],
  'forks and rollbacks': [
    'packages/client/src/trust/registry-view.test.ts',
    'test/promises/integration/hostile-node.test.ts',
  ],
  'one root per size, quorum of cosigners': ['packages/server/src/pipeline/publish/publisher.test.ts'],
  'the Merkle tree': [
    'packages/merkle/src/verify/rfc-6962.test.ts',
    'packages/merkle/src/verify/inclusion-proof.test.ts',
    'packages/merkle/src/batch/batch-root.test.ts',
  ],
  receipts: ['packages/registry/src/verify/receipt.test.ts', 'test/integration/main-job.test.ts'],
  'exports with unreadable events': ['test/promises/integration/unreadable-exports.test.ts'],
  disclosures: [
    'packages/client/src/watch/disclose.test.ts',
    'test/promises/integration/disclosures.test.ts',
    'packages/registry/src/verify/client-key-proof.test.ts',
  ],
  'exports that are complete offline': [
    'test/promises/integration/numbered-exports.test.ts',
    'test/promises/integration/spliced-exports.test.ts',
  ],
  'exports of a record and of a person': ['test/promises/integration/record-exports.test.ts'],
  'complete exports': ['test/promises/integration/proven-exports.test.ts', 'test/promises/auditors-page.test.ts'],
  'outside witnesses': [
    'packages/server/src/pipeline/publish/witness-client.test.ts',
    'packages/services/src/witness/witness.test.ts',
    'test/long/witness.test.ts',
  ],
  'split views': ['test/conformance/audit/watch.test.ts'],
  'the page for browsers': ['test/conformance/page/root-proof.test.ts', 'test/promises/page.test.ts'],
  'the SDK in browsers': ['test/promises/browser.test.ts'],

  // Linearizable and durable
  'the Raft protocol': ['packages/raft/src/raft-paper.test.ts', 'test/promises/packages/testkit/network.test.ts'],
  "the Raft protocol is etcd's": [
    'packages/testkit/src/etcd-interaction/replay.test.ts',
    'packages/testkit/src/etcd-raw-node/raw-node.test.ts',
  ],
  'fsync before acknowledge': [
    'packages/raft/src/async-storage.test.ts',
    'test/promises/packages/storage/segmented-wal.test.ts',
  ],
  'linearizable reads': [
    'packages/raft/src/read-index.test.ts',
    'packages/server/src/pipeline/consensus/raft-replicator.test.ts',
  ],
  'damaged disks': [
    'test/promises/packages/storage/segmented-wal.test.ts',
    'test/promises/packages/storage/file-trail.test.ts',
  ],
  snapshots: [
    'test/promises/packages/storage/snapshots.test.ts',
    'packages/machine/src/snapshot.test.ts',
    'test/conformance/audit/backfill.test.ts',
  ],
  'writes that overlap an erasure': ['test/promises/integration/overlapping-erasures.test.ts'],
  'erased tenants': ['test/promises/integration/erased-tenant.test.ts', 'test/long/erased-tenant.test.ts'],
  'the viewer of exports': ['test/promises/viewer.test.ts', 'test/long/viewer.test.ts'],
  'rotten trails': [
    'test/promises/packages/storage/mender.test.ts',
    'test/promises/packages/server/trail-scrubber.test.ts',
    'test/promises/integration/trail-repair.test.ts',
  ],
  'trail from a snapshot': ['test/promises/packages/storage/trail-from.test.ts'],
  'power loss anywhere in a replica': [
    'packages/server/src/pipeline/crash.test.ts',
    'test/promises/packages/server/replica.test.ts',
  ],
  'power loss at each operation': ['test/promises/packages/server/crash-points.test.ts'],
  'loss of synced data': [
    'test/long/recovery.test.ts',
    'packages/server/src/pipeline/repair/log-recovery.test.ts',
    'packages/server/src/pipeline/repair/doubt-during-change.test.ts',
  ],
  'the linearizability checker': ['packages/testkit/src/linearizability.test.ts'],
  'a kill, a partition and a damaged disk': ['test/promises/integration/faults.test.ts'],
  'streams beside a faulty node': ['test/promises/integration/moving-streams.test.ts'],
  'idle clusters': ['test/promises/packages/server/quiescence.test.ts'],
  'upgrade from a release': ['test/promises/released-upgrade.test.ts', 'test/long/released.test.ts'],
  'raising the rules of a release': [
    'test/promises/released-upgrade.test.ts',
    'test/promises/released-raise.test.ts',
    'test/promises/released-rules.test.ts',
  ],
  'rejected and aborted bodies': [
    'packages/machine/src/plan/trail-body.test.ts',
    'packages/server/src/pipeline/transactions/aborted-bodies.test.ts',
    'test/conformance/audit/discarded-bodies.test.ts',
  ],
  'upgrade with all nodes stopped': ['test/promises/released-checks.test.ts'],
  'bounded space': ['test/long/space.test.ts', 'test/promises/packages/storage/archive.test.ts'],

  // Exactly once
  'sessions on the log': ['packages/machine/src/state/sessions.test.ts'],
  'retries in the SDK': ['packages/client/src/write/bundler.test.ts'],
  'repeated bytes from outside': ['test/promises/integration/verdicts.test.ts'],

  // Keys live on the log
  'the chain of key events': [
    'packages/registry/src/registry.test.ts',
    'packages/registry/src/model/key-versions.test.ts',
  ],
  'clients verify the registry': [
    'packages/registry/src/registry-proof.test.ts',
    'test/promises/integration/hostile-node.test.ts',
  ],
  'key events take effect at a log position': [
    'packages/machine/src/plan/key-events.test.ts',
    'test/promises/integration/verdicts.test.ts',
  ],

  // Beside the promises
  'released data, names and programs': [
    'test/promises/released-checks.test.ts',
    'test/promises/names/released-names.test.ts',
  ],
  polls: [
    'packages/crypto/src/zk/ballot.test.ts',
    'packages/registry/src/polls/replay.test.ts',
    'packages/client/src/polls/poll.test.ts',
    'test/promises/polls.test.ts',
  ],
  'the auditor in the page': [
    'test/promises/page.test.ts',
    'test/promises/packages/page-auditor.test.ts',
    'test/long/page-audit.test.ts',
  ],
  'slow lines': ['test/promises/integration/slow-lines.test.ts', 'packages/client/src/transport/replicas.test.ts'],
  'documented limits': [
    'test/promises/packages/mutations.test.ts',
    'packages/registry/src/verify/policy-chain.test.ts',
    'packages/crypto/src/seal/bfv-attacks.test.ts',
  ],
}

/** Each of these attacks succeeded against an earlier design or against a library. The rule of the promises holds for them too. */
export const testsOfAttacks: TestsByName = {
  'BFV: Enc(0) + (0, Δ) opens to the secret key': [
    'packages/crypto/src/seal/bfv-attacks.test.ts',
    'test/promises/packages/client/cells.test.ts',
    'packages/registry/src/events/check-namespace.test.ts',
  ],
  'BFV: the same attack on a single slot': [
    'packages/crypto/src/seal/bfv-attacks.test.ts',
    'packages/registry/src/events/check-namespace.test.ts',
  ],
  'rekey of amounts: points of order 2 in two shifts cancel in the proof': [
    'packages/crypto/src/seal/elgamal-rekey.test.ts',
  ],
  'rekey of vectors: the creator of the key-switching key shifts a sum; relinearisation keys reveal both secrets; the key switches in the wrong direction':
    [
      'packages/crypto/src/seal/bfv-attacks.test.ts',
      'packages/crypto/src/seal/bfv-rekey.test.ts',
      'test/promises/packages/client/rekey-vectors.test.ts',
    ],
  'a BFV key is destroyed, and readers of the next one derive it again': [
    'packages/crypto/src/seal/bfv-attacks.test.ts',
    'packages/registry/src/model/key-life.test.ts',
  ],
  'a replica exaggerates the use of a key, so that operators keep rotating it': [
    'packages/operator/src/key-life.test.ts',
  ],
  'a thief keeps changing a stolen client key, so that operators cannot revoke it': [
    'packages/registry/src/events/client-keys.test.ts',
    'packages/client/src/keys/change-key.test.ts',
  ],
  'a stolen keyring, or a reader that it has added, signs or opens a new value after clients replace --stolen': [
    'test/promises/integration/stolen-keys.test.ts',
    'test/long/killed-key-replacements.test.ts',
  ],
  'ElGamal static Diffie-Hellman through rekeying': [
    'packages/crypto/src/seal/elgamal-rekey.test.ts',
    'test/promises/packages/client/rekey.test.ts',
    'test/promises/packages/circuits.test.ts',
    'packages/registry/src/model/genesis.test.ts',
    'packages/registry/src/model/rules.test.ts',
  ],
  'Ed25519 with torsion in R or A': [
    'packages/crypto/src/signature/signature.test.ts',
    'packages/machine/src/plan/refusals.test.ts',
  ],
  'AES-GCM: one ciphertext under two keys': [
    'packages/crypto/src/seal/value.test.ts',
    'packages/client/src/read/faulty-writer.test.ts',
  ],
  'a valid proof is cached by its statement, and garbage is then accepted for that statement': [
    'test/promises/packages/proof/verifier.test.ts',
    'packages/machine/src/plan/proofs.test.ts',
  ],
  "a leader's wrong root stops correct replicas": [
    'packages/server/src/pipeline/apply/apply-loop.test.ts',
    'packages/server/src/pipeline/publish/publisher.test.ts',
  ],
  'one clock that is set to the year 2100 expires every key': [
    'packages/raft/src/log-time.test.ts',
    'test/promises/packages/testkit/network.test.ts',
  ],
  'an old bundle is replayed after its session was evicted': ['packages/machine/src/state/sessions.test.ts'],
  'a voter with a wiped disk votes twice': [
    'packages/raft/src/replication.test.ts',
    'packages/storage/src/data-directory.test.ts',
    'test/promises/packages/server/node.test.ts',
    'test/long/membership.test.ts',
  ],
  'a bit flips in the last acknowledged WAL record': [
    'test/promises/packages/storage/segmented-wal.test.ts',
    'test/long/bits.test.ts',
    'test/long/recovery.test.ts',
  ],
  'a node answers with its own public key': [
    'packages/registry/src/registry-proof.test.ts',
    'test/promises/integration/cli.test.ts',
  ],
  'compression hides rows from a search': [
    'test/promises/packages/storage/state-store.test.ts',
    'test/promises/integration/blind-servers.test.ts',
  ],
  'a second mcl.init() makes valid proofs fail': ['test/promises/packages/proof/engines.test.ts'],
  'BFV: c1 = −cell.c1 makes the sum transparent': ['packages/crypto/src/evaluate/bfv/bfv.test.ts'],
  'ElGamal: r, then L − r makes C1 the identity': [
    'packages/crypto/src/evaluate/elgamal/elgamal.test.ts',
    'packages/machine/src/cells/cells.test.ts',
  ],
  'PK plus a point of order 2 passes Schnorr; coordinates x + p; infinity; Poseidon reduces silently': [
    'packages/crypto/src/evaluate/elgamal/elgamal.test.ts',
    'test/promises/packages/proof/engines.test.ts',
    'packages/crypto/src/hash/hash.test.ts',
  ],
  'SEAL loads reserved bytes, ntt = 2, a public key as ciphertext': ['packages/crypto/src/evaluate/bfv/bfv.test.ts'],
  'proofs malleated to (−A, −B, C) verify': ['test/promises/packages/proof/engines.test.ts'],
  'a policy chain omits a change of cosigners, or claims a later leaf for it': [
    'packages/registry/src/verify/receipt.test.ts',
    'packages/registry/src/registry-proof.test.ts',
    'test/promises/packages/mutations.test.ts',
  ],
  'a bundle is refused at its second command after the first was applied': [
    'packages/machine/src/plan/refusals.test.ts',
  ],
  'an old bundle is applied after a restore': [
    'packages/machine/src/plan/refusals.test.ts',
    'test/promises/integration/restore.test.ts',
  ],
  'a signed note has an invalid signature of a known key, two signatures by one cosigner, or unusual spaces in a name':
    ['packages/merkle/src/verify/open-note.test.ts', 'packages/merkle/src/verify/note.test.ts'],
  "the root of an unaligned batch is not a node of the log's tree": [
    'packages/merkle/src/batch/batch-root.test.ts',
    'packages/merkle/src/tree/compact-range.test.ts',
  ],
}
