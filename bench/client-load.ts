/**
 * Puts of one client whose replica does nothing but answer, in this process: only the client's own work is measured.
 * Its parent (client.ts) asks for one window after another.
 */
import type { Proposal, ProposalAnswer } from '@cipherlog/api'
import { encode, systemRandom } from '@cipherlog/core'
import { labels, sha256 } from '@cipherlog/crypto/hash'
import { signLabelled } from '@cipherlog/crypto/signature'
import { applied, entryKinds, signedApplied } from '@cipherlog/format'
import { testWorld } from '../packages/client/src/fixtures/test-world.fixture.ts'
import type { ClientWindow } from './client.ts'
import { closedLoop } from './closed-loop.ts'
import { ownCpuSeconds } from './cpu.ts'
import { valueBytes } from './load.ts'

const { testLog, connect } = await testWorld()
const log = await connect()
const value = systemRandom.bytes(valueBytes)
let puts = 0
/** Names of one length, so that all bodies have the same. */
const put = () => log.kv('orders').put(`name-${String(puts++).padStart(10, '0')}`, value)
// The real log applies the first two puts: the first carries the envelope, and the second has none.
await put()
await put()
const bodyBytes = testLog.proposals(entryKinds.commandBundle).at(-1)!.body.length
let leaf = testLog.size
let answeringMs = 0

const connection = log.replicas.connection(log.replicas.preferred)
const propose = connection.propose
connection.propose = async (proposal) => {
  if (proposal.kind !== entryKinds.commandBundle) return propose(proposal)
  // As over a network, the answer never comes in the same tick of the event loop.
  await new Promise((resolve) => setImmediate(resolve))
  const start = performance.now()
  const answer = answerTo(proposal)
  answeringMs += performance.now() - start
  return answer
}

process.on('message', ({ callers, ms }: ClientWindow) => {
  void measure(callers, ms).then((micros) => process.send!(micros))
})
process.once('disconnect', () => process.exit())
process.send!('ready')

function answerTo({ signed, body }: Proposal): ProposalAnswer {
  const verdicts = new Array<number>(body.length / bodyBytes).fill(0)
  const { origin } = testLog.ledger
  const statement = encode(applied, { version: 1, origin, leaf: leaf++, digest: sha256(signed), verdicts })
  const signature = signLabelled(testLog.genesis.keys[0]!.answer, labels.applied, statement)
  return { applied: encode(signedApplied, [statement, signature]), duplicate: false }
}

/** Microseconds of CPU for a put, without the answers. */
async function measure(callers: number, ms: number): Promise<number> {
  const cpu = ownCpuSeconds()
  answeringMs = 0
  const { calls } = await closedLoop({ callers, ms, callsMax: Infinity }, put)
  return ((ownCpuSeconds() - cpu) * 1e6 - answeringMs * 1e3) / calls
}
