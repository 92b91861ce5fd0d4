/** The commands for placement work while some nodes still run 0.3.0, which lacks their calls. */
import { listGroups } from '@cipherlog/client/operator'
import { seed } from '@cipherlog/testkit/seed'
import { expect, onTestFinished, test } from 'vitest'
import { releases } from '../released/releases.ts'
import { MixedCluster } from '../support/mixed-cluster.ts'

const release = releases.find(({ name }) => name === 'a354453f')!

test(`a group moves between old and new nodes, and cancel refuses a group with an old member (seed ${seed})`, async () => {
  const mixed = await MixedCluster.start(release, seed)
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
  await expect(groups('cancel', group)).rejects.toThrow('ERR_UNIMPLEMENTED')

  await mixed.change(1)
  await expectRendezvous()
  // The new node fetches the group from old ones, and then serves it to an old one.
  await groups('move', group, '--from', '1')
  await groups('move', group, '--from', '2', '--to', '1')
  await groups('move', group, '--from', '3')
  await groups('move', group, '--to', '2')
  await expect(groups('cancel', group)).rejects.toThrow('ERR_UNIMPLEMENTED')
  await expect.poll(() => mixed.hasTrail(3, group), { timeout: 120_000 }).toBe(false)
  await mixed.finish()
}, 900_000)
