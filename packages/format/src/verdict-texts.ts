/** Why a command was rejected, and what to do about it (docs/ERRORS.md "Verdicts"). */
import { verdictName, type verdicts } from './numbers.ts'

type Texts = readonly [why: string, what: string]

const texts: Readonly<Record<Exclude<keyof typeof verdicts, 'applied'>, Texts>> = {
  notAfter: ['It arrived after its deadline', 'Send it again.'],
  revoked: ['Its client is revoked', 'Ask an operator to add a new client.'],
  grant: ['No grant allows it', 'Ask an operator for a grant, or use another client.'],
  epoch: ['Its key version no longer accepts writes', 'Send it again with the current key version.'],
  envelope: ['It names a key envelope that it may not use', 'Send it again.'],
  seen: [
    'The log does not know a checkpoint that the client has verified',
    'Compare checkpoints: the log may have been rolled back.',
  ],
  proof: ['Its proof is invalid', 'Check the node that was the leader: only a faulty leader admits such a command.'],
  notVerified: ['An earlier command of its bundle had an invalid proof', 'Send it again without that command.'],
  gate: [
    'Its ciphertext is malformed',
    'Check the node that was the leader: only a faulty leader admits such a command.',
  ],
  rotationDue: ['Its key has reached the limit of contributions', 'Ask a reader to rotate the key.'],
  suspended: ['The sum is suspended after a failed decryption', 'Ask a reader to check its contributions.'],
  quarantined: ['The operators have quarantined it', ''],
  limit: ['It exceeded a limit', 'Send less, or ask an operator to raise the limit.'],
  atomic: ['Another command of the same atomic write failed', 'See why that one was rejected.'],
  repeated: ['An earlier command had the same idempotency key', 'No action is needed: the first command counts.'],
  changed: ['The value did not match its condition', 'Read the current value and try again.'],
  nameKey: ['Its name was blinded with a name key that has been rotated', 'Send it again.'],
  locked: ['A transaction had locked its name', 'Send it again.'],
  prepared: [
    'It has locked its name for a transaction',
    'No action is needed: if the transaction commits, a later leaf applies it.',
  ],
  overtaken: ['A key event came before its transaction could commit', 'Run the transaction again.'],
  aborted: ['Its client has aborted the transaction', ''],
  unclaimed: [
    'It did not have the claim on its idempotency key',
    'No action is needed: the SDK claims the key and writes again.',
  ],
  indexes: ['The indexes of its namespace had changed', 'No action is needed: the SDK writes again.'],
  permanent: [
    'It could remove an event of a permanent log before the end of its term',
    'Such a log has no subjects, and a partition can be erased only once its newest event is as old as the term.',
  ],
  omitted: [
    'It omitted the subject or the expiry of the value that it would replace',
    'State both, or remove them explicitly.',
  ],
  voted: ['Its client has already voted in the poll', 'No action is needed: the first ballot counts.'],
  pollClosed: ['The poll had not opened yet, or had closed', ''],
  pollRunning: ['A trustee tried to open a poll before its close', 'Open it after the close.'],
  fewBallots: ['The poll has closed with too few ballots to be opened', 'Create a new poll.'],
  command: ['The namespace does not accept this command', 'Check the operation and the type of the namespace.'],
}

export function verdictTexts(verdict: number): Texts {
  const name = verdictName(verdict)
  return (
    (texts as Readonly<Record<string, Texts>>)[name] ?? [
      `The state machine of the namespace rejected it (${name})`,
      'See the documentation of that state machine.',
    ]
  )
}
