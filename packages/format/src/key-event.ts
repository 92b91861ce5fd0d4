/**
 * Key events: one chain per cluster. It says who may sign, seal, read and cosign. Event 0 is the genesis.
 *
 * An event travels as CBOR [event bytes, [[role, index, signature] …]] with k distinct operator signatures (label
 * `key-event`) over the same bytes. `previous` is the SHA-256 of the previous event's bytes without signatures, and
 * `cluster` in the first event. So operators can sign several events at once, and of two events with the same
 * `previous` only one is applied.
 */
import { array, boolean, bytes, choice, constant, record, text, tuple, uint, type TypeOf } from '@cipherlog/core'
import {
  circuitId,
  clusterId,
  cosignerMember,
  cosignerSet,
  digest,
  formatVersion,
  groupId,
  id16,
  namespaceName,
  operationName,
  peerId,
  publicKey,
  seen,
  signature,
  timeMs,
  xwingPublicKey,
} from './common.ts'
import { changeClientKey } from './client-key.ts'
import { circuit } from './genesis.ts'
import { setIndexes } from './indexes.ts'
import { endKeyVersion, setKeyRules } from './key-rules.ts'
import { listedErasures } from './listed-erasures.ts'
import { replaceNameKey } from './name-key.ts'
import { newOperators } from './new-operators.ts'
import { pollDefinition } from './poll.ts'
import { trusteesKey } from './trustees.ts'

/** `orders` itself, `orders/*` for everything below it, or `*` for everything. */
export const namespacePattern = text(128, /^(\*|[a-z0-9][a-z0-9._-]*(\/[a-z0-9][a-z0-9._-]*)*(\/\*)?)$/)

/** Permissions of a client. Times and rates are in log time. */
export const grant = record(
  'grant',
  { namespaces: [1, namespacePattern], operations: [2, array(operationName, 16, 1)] },
  { proofsPerMinute: [3, uint(1_000_000)], bytesPerMinute: [4, uint()], notAfter: [5, timeMs] },
)
export type Grant = TypeOf<typeof grant>

/** A reader: a member of a keyset. Shares of key versions' secrets are sealed to `kemKey`. */
export const keysetMember = record('keyset-member', {
  signingKey: [1, publicKey],
  possession: [2, signature],
  kemKey: [3, xwingPublicKey],
})
export type KeysetMember = TypeOf<typeof keysetMember>

export const membersMax = 64

/**
 * The public part of a key version. Suite 1 has `memberKeys`: an X-Wing key for each member that may read. Other suites
 * have one `publicKey` (ElGamal: 64 bytes with `possession`; BFV: a SEAL public key). `shares` holds its secret, sealed
 * to each member. From rules 3 on, suite 1 may have one `publicKey` with `shares` too (X-Wing, 1,216 bytes).
 */
export const keyVersion = record(
  'key-version',
  {},
  {
    memberKeys: [
      1,
      array(record('member-key', { member: [1, uint(membersMax - 1)], key: [2, xwingPublicKey] }), membersMax, 1),
    ],
    publicKey: [2, bytes(64, 700_000)],
    possession: [3, bytes(96)],
    shares: [
      4,
      array(
        record('key-share', {
          member: [1, uint(membersMax - 1)],
          enc: [2, bytes(1120)],
          ciphertext: [3, bytes(17, 700_000)],
        }),
        membersMax,
      ),
    ],
    /** Rules 3: the members from this version on, which replace those of the active version. */
    members: [5, array(keysetMember, membersMax, 1)],
    /**
     * Rules 3, BFV: the ElGamal key to which names of cells are sealed. Its secret is HMAC(secret of the version, label
     * `cell-name`, CBOR []) with the first six bits cleared.
     */
    nameKey: [6, bytes(64)],
    /** Rules 4, ElGamal: nobody has the secret of `publicKey`. The version then has no other field. */
    trustees: [7, trusteesKey],
  },
)
export type KeyVersion = TypeOf<typeof keyVersion>

/** [index of the member, signature]. */
export const memberSignature = tuple(uint(membersMax - 1), signature)

/** Bounds of a vector namespace, declared by its writers (docs/reference/protocol.md "BFV trusts its writers"). */
export const vectorLimits = record('vector-limits', {
  length: [1, uint(8192, 1)],
  maxAbs: [2, uint(0x7fff_ffff, 1)],
  maxCount: [3, uint(0x7fff_ffff, 1)],
})

/** Who may fetch ciphertext from a replica. */
export const readPolicies = { public: 1, granted: 2 } as const

/** An application's own state machine. Every replica and auditor must run exactly this code. */
export const applicationMachine = record(
  'application-machine',
  {
    version: [1, uint(0xffff_ffff, 1)],
    /** SHA-256 by which the application identifies its code, for example that of the published module. */
    code: [2, digest],
  },
  {
    /** Rules 5: if true, the module runs in QuickJS, with a budget, and without a clock, randomness or lasting variables. */
    isolated: [3, boolean()],
  },
)
export type ApplicationMachine = TypeOf<typeof applicationMachine>

/**
 * The retention of a namespace. Without a time it keeps everything written from now on. Otherwise replaced and deleted
 * values expire after this time, and in a namespace of the machine `log` all records do. With time 0, only the newest
 * value of each name is kept.
 */
const retention = record('retention', {}, { keepMs: [1, uint(3_153_600_000_000)] })
export type Retention = TypeOf<typeof retention>

/** A namespace fixes state machine, suite, keyset, circuit and bounds. */
export const namespaceDefinition = record(
  'namespace-definition',
  {
    name: [1, namespaceName],
    machine: [2, text(32, /^[a-z][a-z0-9-]*$/)],
    suite: [3, uint(5, 1)],
    keyset: [4, id16],
    readPolicy: [5, uint(2, 1)],
  },
  {
    circuit: [6, circuitId],
    vector: [7, vectorLimits],
    /** Rules 2: names an application's own state machine. Absent: `machine` is a built-in one. */
    application: [8, applicationMachine],
    /** Rules 3, machine `kv`: stored keys are the names themselves, so that servers can scan them in order. */
    ordered: [9, boolean()],
    /** Rules 3, machines `kv` and `log`. Absent: everything has always been kept. `setRetention` replaces it. */
    retention: [10, retention],
    /** Rules 4, machine `poll`. */
    poll: [12, pollDefinition],
    /** Rules 4, machine `kv` with a circuit: a public number that its rule can use, such as a limit. Absent: 0. */
    parameter: [13, uint()],
    /** Rules 5, machine `kv`: no value is deleted or expires, so a name never begins anew. Erasures still work. */
    noDelete: [14, boolean()],
    /** Rules 8, machine `log`: the term, in log time from each append, for which nothing can remove its event. */
    permanentMs: [15, uint(Number.MAX_SAFE_INTEGER, 1)],
  },
)
export type NamespaceDefinition = TypeOf<typeof namespaceDefinition>

const reason = text(256)

/** A node with a proof of possession of its answer key, and its zone (failure domain). */
export const listedNode = record('listed-node', {
  member: [1, cosignerMember],
  possession: [2, signature],
  zone: [3, text(64)],
})

const durationMs = uint(31_536_000_000, 1000)

/**
 * Settings of the placement driver, which splits, moves and merges groups by itself. Each field that is absent has the
 * driver's default.
 */
export const placementLimits = record(
  'placement-limits',
  {},
  {
    /** The driver gives no orders. */
    paused: [1, boolean()],
    /** The capacity of an ordinary node, in thousandths of a processor core. */
    nodeMillicores: [2, uint(1_000_000, 1)],
    /** A node that is silent for this long is replaced. */
    lostMs: [3, durationMs],
    /** Load is measured over this time, and a group is left alone for as long after a change. */
    settleMs: [4, durationMs],
    /** A group is moved to spread load at most once in this time. */
    moveAgainMs: [5, durationMs],
    /** Neighbours are merged if they have had hardly any load for this long. */
    coldMs: [6, durationMs],
    /** A group with a larger state is split. */
    stateBytesMax: [7, uint(Number.MAX_SAFE_INTEGER, 1)],
    /** The limit of open orders. */
    ordersMax: [8, uint(64, 1)],
  },
)
export type PlacementLimits = TypeOf<typeof placementLimits>

/** Ids, numbers and epochs are never reused. */
export const keyOperation = choice('key-operation', {
  addClient: [
    1,
    record(
      'add-client',
      { client: [1, id16], publicKey: [2, publicKey], possession: [3, signature], grants: [4, array(grant, 64)] },
      {
        label: [5, text(64)],
        /** Rules 3: the keys with which the client is a member of keysets. */
        reader: [6, keysetMember],
        /** Rules 3: the X-Wing key of a client without `reader`. Name keys are sealed to it. */
        kemKey: [7, xwingPublicKey],
        /** Rules 8: an earlier client, whose idempotency keys this one shares. */
        replaces: [8, id16],
      },
    ),
  ],
  setGrants: [
    2,
    record(
      'set-grants',
      { client: [1, id16], grants: [2, array(grant, 64)] },
      {
        /** Rules 3: as in `addClient`, for a client that has none. */
        reader: [3, keysetMember],
        kemKey: [4, xwingPublicKey],
      },
    ),
  ],
  revokeClient: [3, record('revoke-client', { client: [1, id16], reason: [2, reason] })],
  createKeyset: [
    4,
    record(
      'create-keyset',
      {
        keyset: [1, id16],
        suite: [2, uint(5, 1)],
        members: [3, array(keysetMember, membersMax, 1)],
        readyMin: [4, uint(membersMax, 1)],
        version: [5, keyVersion],
      },
      { label: [6, text(64)] },
    ),
  ],
  addKeyVersion: [
    5,
    record('add-key-version', {
      keyset: [1, id16],
      keyEpoch: [2, uint(0xffff_ffff, 2)],
      version: [3, keyVersion],
      endorsement: [4, memberSignature],
    }),
  ],
  activateKeyVersion: [
    6,
    record('activate-key-version', {
      keyset: [1, id16],
      keyEpoch: [2, uint(0xffff_ffff, 1)],
      ready: [3, array(memberSignature, membersMax, 1)],
      graceMs: [4, uint(31_536_000_000)],
    }),
  ],
  compromiseKeyVersion: [
    7,
    record('compromise-key-version', { keyset: [1, id16], keyEpoch: [2, uint(0xffff_ffff, 1)], reason: [3, reason] }),
  ],
  createNamespace: [8, namespaceDefinition],
  cosignerSet: [
    9,
    record('cosigner-set-event', { set: [1, cosignerSet], possessions: [2, array(tuple(uint(6), signature), 7)] }),
  ],
  /**
   * The number of the rules never decreases. `circuits` are added to the accepted ones. An event that keeps the number
   * only adds circuits.
   */
  setRules: [10, record('set-rules', { rulesVersion: [1, uint(0xffff, 1)] }, { circuits: [2, array(circuit, 64, 1)] })],
  /** Rules 3: nodes that can be members of groups, besides the cosigners of the root log; and nodes that retire. */
  nodes: [11, record('nodes', {}, { listed: [1, array(listedNode, 64, 1)], retired: [2, array(peerId, 64, 1)] })],
  /** Rules 3: the root log hands its data over to a group. A later event only changes the settings. */
  groups: [
    12,
    record(
      'groups',
      {
        /** The minimum number of members of a group. */
        membersMin: [1, uint(7, 1)],
        /** The minimum number of zones that they cover. */
        zonesMin: [2, uint(7, 1)],
        /** A group applies no bundle whose log time is further than this past the newest root attestation. */
        registryAgeMsMax: [3, uint(86_400_000, 60_000)],
      },
      { placement: [4, placementLimits] },
    ),
  ],
  /**
   * Rules 3: the moment at which all logs of a cluster are backed up. The event ends its batch in the root log, and in
   * each group that syncs it. A node can sign the event alone, with its answer key, and then names itself.
   */
  backup: [13, record('backup', {}, { node: [1, peerId] })],
  /**
   * Rules 3: restores a group that has permanently lost its majority. Anything that its members wrote after `start` is lost.
   */
  restoreGroup: [
    14,
    record(
      'restore-group',
      {
        /** The encoded `successor-start`: leaf 0 of the successor. It names the lost group as its predecessor. */
        start: [1, bytes(1, 4096)],
        /** The nodes that have its data. */
        members: [2, array(peerId, 7, 1)],
      },
      /** The erasures made after the copy from which the group is restored. */
      { erasures: [3, listedErasures] },
    ),
  ],
  /**
   * Rules 3: adds a reader to the active key version. A reader of that version signs the `endorsement`, and gives the
   * secret to the new one outside the log.
   */
  addReader: [
    15,
    record('add-reader', { keyset: [1, id16], reader: [2, keysetMember], endorsement: [3, memberSignature] }),
  ],
  /** Rules 3: replaces the operators. The recovery set can do it too, after it has announced exactly this. */
  setOperators: [16, newOperators],
  /** Rules 3: the recovery set announces new operators, so that the current ones can refuse them. */
  announceOperators: [17, newOperators],
  /** Rules 3: the operators refuse what the recovery set has announced. */
  refuseOperators: [18, record('refuse-operators', { reason: [1, reason] })],
  /** Rules 3: changes the retention of a namespace. */
  setRetention: [21, record('set-retention', { namespace: [1, namespaceName], retention: [2, retention] })],
  /** Rules 3: a client replaces its signing key. */
  changeClientKey: [22, changeClientKey],
  /** Rules 3: sets when the versions of a keyset are due for rotation. */
  setKeyRules: [23, setKeyRules],
  /** Rules 3: retires or destroys an old key version, or makes a retired one usable again. */
  endKeyVersion: [24, endKeyVersion],
  /** Rules 3: rotates the key with which names are blinded. */
  replaceNameKey: [25, replaceNameKey],
  /** Rules 3: erasures that do not fit into `restoreGroup`. A later `restoreGroup` event starts the group. */
  listErasures: [26, record('list-erasures', { group: [1, groupId], erasures: [2, listedErasures] })],
  /**
   * Rules 4: a `backup` follows within a minute. Until it does, a group's leader asks the root log for it before each
   * bundle, so that the backup is one moment for all clients. A node can sign this event alone, as it can a `backup`.
   */
  announceBackup: [27, record('announce-backup', {}, { node: [1, peerId] })],
  /** Rules 5: changes the field indexes of a namespace. */
  setIndexes: [28, setIndexes],
  /** Rules 8: replaces what the log says of a namespace's records, for clients without a schema. It changes no verdict. */
  declare: [
    29,
    record('declare', {
      namespace: [1, namespaceName],
      subjects: [2, boolean()],
      partitions: [3, boolean()],
      expiry: [4, boolean()],
    }),
  ],
  /** Rules 8: raises the term of a permanent log, for all of its events. */
  extendPermanence: [
    30,
    record('extend-permanence', { namespace: [1, namespaceName], permanentMs: [2, uint(Number.MAX_SAFE_INTEGER, 1)] }),
  ],
})
export type KeyOperation = TypeOf<typeof keyOperation>

export const keyEvent = record('key-event', {
  version: [0, constant(formatVersion)],
  cluster: [1, clusterId],
  operatorSetVersion: [2, uint()],
  number: [3, uint(Number.MAX_SAFE_INTEGER, 1)],
  previous: [4, digest],
  notAfter: [5, timeMs],
  seen: [6, seen],
  operation: [7, keyOperation],
})
export type KeyEvent = TypeOf<typeof keyEvent>

/** Largest key event: it holds a BFV public key and the shares of several readers. */
export const keyEventBytesMax = 1_048_576

/**
 * [role, index of the key in its list, signature]. A client (role 4) and a node (role 3) have index 0. They sign nothing but a change
 * of the client's own key, a backup and its announcement.
 */
const eventSignature = tuple(uint(4, 1), uint(15), signature)

export const signedKeyEvent = tuple(bytes(1, keyEventBytesMax), array(eventSignature, 16, 1))
export type SignedKeyEvent = TypeOf<typeof signedKeyEvent>

/** The message of `ready` and `endorse` signatures: CBOR [cluster, keyset, epoch, SHA-256 of the version's public part]. */
export const keyVersionClaim = tuple(clusterId, id16, uint(0xffff_ffff, 1), digest)
