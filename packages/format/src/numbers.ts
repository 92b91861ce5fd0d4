/** Numbers with names (docs/reference/formats/README.md "Numbers"). They are part of the formats: never reuse one. */

/** How a command's content is sealed. */
export const suites = { hpkeXwing: 1, elgamalBjj: 2, bfv2048: 3, bfv4096: 4, bfv8192: 5 } as const
export type Suite = (typeof suites)[keyof typeof suites]
/** Names of suites in messages and on the command line. */
export const suiteNames: Readonly<Record<Suite, string>> = {
  1: 'hpke-xwing',
  2: 'elgamal-bjj',
  3: 'bfv-2048',
  4: 'bfv-4096',
  5: 'bfv-8192',
}

/** Kinds of leaves of the tree. 11 is reserved. From 7 on they belong to clusters with many logs (rules 3). */
export const leafKinds = {
  genesis: 0,
  keyEvent: 1,
  sessionOpening: 2,
  commandBundle: 3,
  quarantine: 4,
  batchRecord: 5,
  groupStart: 6,
  /** The log of a group ends, and its successors begin. */
  handOver: 7,
  /** The root log records the checkpoints of groups. */
  checkpoints: 8,
  /** The root log commits or aborts transactions (rules 4). */
  decide: 9,
  /** A group learns decisions of the root log (rules 4). */
  decisions: 10,
  /** The root log asks a group for a change. */
  order: 12,
  /** A group changes its members. */
  members: 13,
  /** A group syncs with the root log. */
  registry: 14,
  /** A rescue finishes a log (rules 6). No entry of a running log has this kind. */
  settle: 15,
} as const

/** Kinds of log entries: leaf kinds keep their number. */
export const entryKinds = {
  keyEvent: 1,
  sessionOpening: 2,
  commandBundle: 3,
  quarantine: 4,
  handOver: 7,
  checkpoints: 8,
  decide: 9,
  decisions: 10,
  order: 12,
  members: 13,
  registry: 14,
  noOp: 32,
  mark: 33,
  membership: 34,
} as const

/** What a signing key is for; part of its proof of possession. */
export const roles = { operator: 1, recovery: 2, answer: 3, client: 4, reader: 5 } as const
export type Role = (typeof roles)[keyof typeof roles]

/**
 * Outcome of a committed command. 0 is applied. Every other verdict leaves all values unchanged. Verdicts from 64 on
 * belong to the state machines.
 */
export const verdicts = {
  applied: 0,
  notAfter: 1,
  revoked: 2,
  grant: 3,
  epoch: 4,
  envelope: 5,
  seen: 6,
  proof: 7,
  notVerified: 8,
  gate: 9,
  rotationDue: 10,
  suspended: 11,
  quarantined: 12,
  limit: 13,
  atomic: 14,
  /** An earlier command of this client, which was applied, has this idempotency key (rules 3). */
  repeated: 15,
  /** The newest value of the command's key is not the one that its condition names (rules 3). */
  changed: 16,
  /** The command's name is blinded with a name key that has been rotated (rules 3). */
  nameKey: 17,
  /** A transaction has locked the command's key, or the group takes no further locks at the moment (rules 4). */
  locked: 18,
  /** The command has locked its key. If its transaction commits, it is applied in a second leaf (rules 4). */
  prepared: 19,
  /** The poll has a ballot of this client already (rules 4). */
  voted: 20,
  /** The ballot came before the poll opened or after it closed (rules 4). */
  pollClosed: 21,
  /** The poll has not closed yet, so trustees cannot open it (rules 4). */
  pollRunning: 22,
  /** The poll has closed with fewer ballots than it needs to be opened (rules 4). */
  fewBallots: 23,
  /** The transaction does not name the newest key event (rules 4). */
  overtaken: 24,
  /** The client has aborted the transaction (rules 4). */
  aborted: 25,
  /** The command lacks the claim on its idempotency key, or has lost it (rules 5). */
  unclaimed: 26,
  /** The command does not name the newest change of its namespace's indexes (rules 5). */
  indexes: 27,
  /** The put says nothing of a subject or an expiry that the live value has (rules 8). */
  omitted: 28,
  /** The command could remove an event of a permanent log before the end of its term (rules 8). */
  permanent: 29,
  /** The namespace's state machine does not accept such a command: wrong operation, key, arguments or bodies. */
  command: 64,
} as const
export type Verdict = number

const verdictNames = new Map<number, string>(Object.entries(verdicts).map(([name, number]) => [number, name]))
/** The name of a verdict, such as `proof`; `machine-70` for a machine's own. */
export function verdictName(verdict: Verdict): string {
  return verdictNames.get(verdict) ?? `machine-${verdict}`
}

/** States of a key version (after NIST SP 800-57 part 1 §7). */
export const keyStates = ['pending', 'active', 'grace', 'decrypt-only', 'retired', 'destroyed', 'compromised'] as const
export type KeyState = (typeof keyStates)[number]
