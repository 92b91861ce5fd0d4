/** Samples of the formats with which operators are replaced, and sign on several machines. */
import { encode } from '@cipherlog/core'
import * as format from '@cipherlog/format'
import { changeClientKey, clientKeyClaim } from '@cipherlog/format/client-key'
import { recovery } from '@cipherlog/format/genesis'
import { endKeyVersion, keyEnds, setKeyRules } from '@cipherlog/format/key-rules'
import { replaceNameKey } from '@cipherlog/format/name-key'
import * as operators from '@cipherlog/format/new-operators'
import { transitionEnd } from '@cipherlog/format/policy-chain'
import { recoveryKit } from '@cipherlog/format/recovery-kit'
import { signingRequest } from '@cipherlog/format/signing-request'
import { caseOf, sample, type Sample } from './sample.ts'
import * as world from './world.ts'

const { cluster, clientKey, derived } = world
const { operator, recovery: recoveryRole } = format.roles

/** Of three operators one leaves, and a new one comes. */
const change: operators.NewOperators = {
  operators: { threshold: 2, keys: [...world.operators.slice(1), clientKey].map(({ publicKey }) => publicKey) },
  possessions: [[operator, 2, world.possessionOf(operator, clientKey)]],
}
/** A client replaces its key. */
const nextKey = world.recovery[0]!
const keyChange = {
  client: world.clientId,
  publicKey: nextKey.publicKey,
  possession: world.possessionOf(format.roles.client, nextKey),
  signature: derived('signature of the present key', 64),
}
const keyRules = { keyset: world.keysetId, rotateAfterMs: 90 * 86_400_000, endAfterMs: 30 * 86_400_000 }
const useRules = { rotateAfterEntries: 1_000_000, endAfterEntries: 200_000, rotateAfterBytes: 1e10, endAfterBytes: 1e9 }
const keyEnd = { keyset: world.keysetId, keyEpoch: 1, to: keyEnds.retired }
const nameKey = {
  version: 2,
  check: Uint8Array.of(2, ...derived('check of the name key', 32)),
  shares: [
    { reader: derived('reader key id', 32), enc: derived('enc of a share', 1120), ciphertext: derived('share', 48) },
  ],
}
const recoverySet = world.genesisValue.recovery!
const [event, signatures] = world.addClient.signed

export const plainPolicy: format.TrustPolicy = {
  version: 1,
  cluster,
  group: new Uint8Array(16),
  generation: 0,
  witnesses: [],
  witnessesRequired: 0,
}

export const operatorSamples: readonly Sample[] = [
  sample(recovery, recoverySet),
  sample(operators.newOperators, change),
  sample(operators.newOperators, { ...change, recovery: { ...recoverySet, delayMs: 604_800_000 } }, 'recovery'),
  sample(operators.operatorRequest, {
    version: 1,
    cluster,
    publicKey: clientKey.publicKey,
    asOperator: world.possessionOf(operator, clientKey),
    asRecovery: world.possessionOf(recoveryRole, clientKey),
  }),
  caseOf(format.keyOperation, { type: 'setOperators', ...change }),
  caseOf(format.keyOperation, { type: 'announceOperators', ...change }),
  caseOf(format.keyOperation, { type: 'refuseOperators', reason: 'we have our keys' }),
  caseOf(format.keyOperation, { type: 'changeClientKey', ...keyChange }),
  sample(changeClientKey, keyChange),
  caseOf(format.keyOperation, { type: 'setKeyRules', ...keyRules }),
  caseOf(format.keyOperation, { type: 'endKeyVersion', ...keyEnd }),
  caseOf(format.keyOperation, { type: 'replaceNameKey', ...nameKey }),
  sample(replaceNameKey, nameKey),
  sample(setKeyRules, keyRules),
  sample(setKeyRules, { ...keyRules, ...useRules }, 'use'),
  sample(endKeyVersion, keyEnd),
  sample(clientKeyClaim, [cluster, world.clientId, nextKey.publicKey]),
  sample(transitionEnd, {
    batchRecord: encode(format.batchRecord, world.bundleBatch),
    path: [derived('sibling 0', 32), derived('sibling 1', 32)],
  }),
  sample(recoveryKit, {
    version: 1,
    endpoints: ['https://10.0.0.1:7443'],
    trustPolicy: plainPolicy,
    genesis: derived('kit genesis', 16),
    keyring: derived('kit keyring', 16),
    identities: ['AGE-SECRET-KEY-1EXAMPLE'],
    token: 'pkcs11:token=operators',
  }),
  sample(signingRequest, {
    version: 1,
    cluster,
    name: world.genesisValue.name,
    role: operator,
    signers: world.genesisValue.operators,
    events: [{ event, signatures: [signatures[0]!] }],
  }),
]
