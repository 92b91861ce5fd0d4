/** The commands for placement work while some nodes still run the newest release. */
import { listGroups } from '@cipherlog/operator'
import { seed } from '@cipherlog/testkit/seed'
import { expect, onTestFinished, test } from 'vitest'
import { MixedCluster } from '../support/mixed-cluster.ts'

test(`a group moves between old and new nodes (seed ${seed})`, async () => {
  const mixed = await MixedCluster.start(seed)
  onTestFinished(() => mixed.close())
  const groups = <T>(...words: string[]) => mixed.command<T>('cluster', 'groups', ...words)
  const explained = () => groups<{ choice: string; choices: object }>('explain').catch(() => undefined)
  async function expectRendezvous(): Promise<void> {
    await expect.poll(explained, { timeout: 120_000, interval: 500 }).toMatchObject({ choice: 'rendezvous' })
    expect(Object.values((await explained())!.choices)).toEqual(['rendezvous', 'rendezvous', 'rendezvous'])
  }
  await mixed.split()
  await groups('pause')
  await groups('on', '--members-min', '1', '--yes')
  const { group } = (await listGroups(mixed.log)).at(-1)!
  await expectRendezvous()

  await mixed.change(1)
  await expectRendezvous()
  // The new node fetches the group from old ones, and then serves it to an old one.
  await groups('move', group, '--from', '1')
  await groups('move', group, '--from', '2', '--to', '1')
  await groups('move', group, '--from', '3')
  await groups('move', group, '--to', '2')
  await expect.poll(() => mixed.hasTrail(3, group), { timeout: 120_000 }).toBe(false)
  await mixed.finish()
}, 900_000)
