/** Samples of the formats of polls and of their trustees. */
import { utf8 } from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { keyringEntry } from '@cipherlog/format'
import * as poll from '@cipherlog/format/poll'
import * as trustees from '@cipherlog/format/trustees'
import { caseOf, sample, type Sample } from './sample.ts'
import { clientId, cluster, createdAt, derived, keysetId } from './world.ts'

const tally = { ballots: 5, chain: derived('poll chain', 32), sums: derived('sums of two options', 256) }
const plan = { cluster, keyset: keysetId, threshold: 2, trustees: [clientId, derived('ben', 16)], label: 'board' }
const possession = derived('possession of a dealer', 96)
const dealing = {
  dealer: 1,
  commitments: [derived('constant', 64), derived('coefficient 1', 64)],
  possession,
  shares: ['ana', 'ben'].map((name) => ({
    enc: derived(`enc ${name}`, 1120),
    ciphertext: derived(`share ${name}`, 48),
  })),
}

export const pollSamples: readonly Sample[] = [
  sample(poll.pollDefinition, {
    question: 'What do we eat?',
    options: ['pasta', 'curry'],
    least: 1,
    most: 1,
    opensAt: createdAt,
    closesAt: createdAt + 3_600_000,
    ballotsMin: 5,
  }),
  caseOf(keyringEntry, {
    type: 'trusteeShare',
    cluster,
    version: derived('key version', 32),
    secret: derived('share', 32),
  }),
  caseOf(keyringEntry, { type: 'openedPoll', cluster, poll: 'lunch', tally: derived('digest of a tally', 32) }),
  sample(poll.pollTally, tally),
  sample(poll.pollChainInput, [tally.chain, clientId, derived('digest of a ballot', 32)]),
  sample(poll.pollOpening, { tally, trustee: 1 }),
  sample(poll.storedVoter, { ballot: 4 }),
  sample(trustees.trusteesKey, {
    commitments: [derived('joint coefficient 1', 64)],
    dealers: ['ana', 'ben'].map((name) => ({ commitment: derived(`constant of ${name}`, 64), possession })),
  }),
  sample(trustees.trusteesPlan, plan),
  sample(trustees.dealing, dealing),
  sample(trustees.dealingClaim, [plan, dealing]),
  sample(trustees.dealtShareInfo, [utf8(labels.dealtShare), derived('digest of a plan', 32), 1, 0]),
  sample(trustees.trusteesFile, {
    version: 1,
    plan,
    dealings: [[dealing, derived('signature of a dealer', 64)]],
    ready: [],
  }),
]
