/**
 * Every label of the protocol (docs/reference/protocol.md "Labels"). A label makes a signature, hash or key invalid for every
 * other purpose. Labels are ASCII, so they never contain the 00 byte that ends them.
 */
export const labels = Object.freeze({
  // Signatures, over label ‖ 00 ‖ SHA-256(bytes).
  keyEvent: 'cipherlog/v1/key-event',
  groupStart: 'cipherlog/v1/group-start',
  quarantine: 'cipherlog/v1/quarantine',
  pop: 'cipherlog/v1/pop',
  ready: 'cipherlog/v1/ready',
  endorse: 'cipherlog/v1/endorse',
  openSession: 'cipherlog/v1/open-session',
  bundle: 'cipherlog/v1/bundle',
  applied: 'cipherlog/v1/applied',
  sharedApplied: 'cipherlog/v1/shared-applied',
  statement: 'cipherlog/v1/statement',
  confirmation: 'cipherlog/v1/confirmation',
  leafConfirmation: 'cipherlog/v1/leaf-confirmation',
  readRequest: 'cipherlog/v1/read-request',
  clientKey: 'cipherlog/v1/client-key',
  joinRequest: 'cipherlog/v1/join-request',
  dealing: 'cipherlog/v1/dealing',
  decide: 'cipherlog/v1/decide',
  base: 'cipherlog/v1/base',
  export: 'cipherlog/v1/export',
  // Hashes, SHA-256(label ‖ 00 ‖ bytes).
  context: 'cipherlog/v1/context',
  envelopeId: 'cipherlog/v1/envelope-id',
  readerKey: 'cipherlog/v1/reader-key',
  cell: 'cipherlog/v1/cell',
  cellChain: 'cipherlog/v1/cell-chain',
  pollChain: 'cipherlog/v1/poll-chain',
  batchSeed: 'cipherlog/v1/batch-seed',
  elgamalPop: 'cipherlog/v1/elgamal-pop',
  successor: 'cipherlog/v1/successor',
  transaction: 'cipherlog/v1/transaction',
  decisionChain: 'cipherlog/v1/decision-chain',
  rekey: 'cipherlog/v1/rekey',
  transcript: 'cipherlog/v1/transcript',
  generator: 'cipherlog/v1/generator',
  indexDefinitions: 'cipherlog/v1/index-definitions',
  statistics: 'cipherlog/v1/statistics',
  // Keyed hashes, HMAC-SHA256(key, label ‖ 00 ‖ CBOR array).
  value: 'cipherlog/v1/value',
  salt: 'cipherlog/v1/salt',
  commit: 'cipherlog/v1/commit',
  name: 'cipherlog/v1/name',
  partition: 'cipherlog/v1/partition',
  tag: 'cipherlog/v1/tag',
  cellName: 'cipherlog/v1/cell-name',
  idempotencyKey: 'cipherlog/v1/idempotency-key',
  idempotencyTurn: 'cipherlog/v1/idempotency-turn',
  idempotentContent: 'cipherlog/v1/idempotent-content',
  contentSecret: 'cipherlog/v1/content-secret',
  privateContent: 'cipherlog/v1/private-content',
  indexToken: 'cipherlog/v1/index-token',
  indexRecord: 'cipherlog/v1/index-record',
  // HPKE info.
  envelopeInfo: 'cipherlog/v1/envelope-info',
  dealtShare: 'cipherlog/v1/dealt-share',
} as const)

/** One of the protocol's labels. */
export type Label = (typeof labels)[keyof typeof labels]
