import { routingKeyOf } from '@cipherlog/registry'
import { FixtureCluster, keyEvent, minuteMs, Writer } from '@cipherlog/testkit/paper-cluster'
import { expect, test } from 'vitest'
import { groups, merge, opening, split } from '../fixtures/groups.fixture.ts'
import { LedgerDriver } from '../fixtures/ledger-driver.fixture.ts'
import { storedEnvelopeOf } from '../state/envelopes.ts'

test.each([
  { rulesVersion: 8, first: 0, kept: 0 },
  { rulesVersion: 8, first: 1, kept: 1 },
  { rulesVersion: 7, first: 1, kept: 0 },
])(
  'under rules $rulesVersion, a merge keeps the wraps of half $kept if half $first had the envelope first',
  async (row) => {
    const cluster = await FixtureCluster.build({ rulesVersion: row.rulesVersion })
    const root = await LedgerDriver.start(cluster)
    await root.apply(keyEvent(cluster.event(groups)))
    await root.mark()
    const halves = await split(root, await root.successor(), 1, routingKeyOf('orders', undefined))
    const envelopes = []
    for (const [at, half] of halves.entries()) {
      const writer = new Writer(cluster, 'alice', half.ledger)
      await half.apply(opening(writer, half, 1 + half.ledger.generation))
      if (at !== row.first) half.now += minuteMs / 2
      envelopes.push(writer.envelope({ count: at + 1 }))
      expect(await half.apply(writer.bundle([envelopes[at]!]))).toEqual([0])
      await half.mark()
    }
    const { id, bodies } = envelopes[row.kept]!
    expect(storedEnvelopeOf((await merge(root, ...halves)).state, id)?.wraps).toEqual(bodies.wraps)
  },
)
