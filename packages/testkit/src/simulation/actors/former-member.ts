/**
 * A dishonest node that has left a group. It has kept its keys, and a directory from the time when it was a member. It
 * shows that directory to a client that reaches no other node, and signs answers for commands that no log has. The
 * client must not believe it.
 */
import type { Connection, Dial } from '@cipherlog/client'
import { CipherlogError, decode, encode, equalBytes, InvariantViolation } from '@cipherlog/core'
import { labels, sha256 } from '@cipherlog/crypto/hash'
import { signLabelled } from '@cipherlog/crypto/signature'
import { applied, bundleIn, entryKinds, groupEntry, signedApplied, verdicts, type GroupEntry } from '@cipherlog/format'
import { checkpointIn } from '@cipherlog/merkle/verify'
import { namespaces } from '../world/blueprint.ts'
import { simulatedDial, withCalls } from '../world/client-link.ts'
import type { Fleet } from '../world/fleet.ts'
import { nameIn } from '../checkers/service-check.ts'
import type { SimulatedReplica } from '../world/simulated-replica.ts'
import { canaryText, type SimulatedClient, type WorkloadWorld } from './workload.ts'

type Directory = Awaited<ReturnType<NonNullable<Connection['groups']>>>

const pauseMs = 500
/** Beyond the end of every log of a run. */
const madeUpLeaf = 1_000_000

interface Lie {
  readonly liar: SimulatedReplica
  readonly directory: Directory
  /** The group's entry in that directory. */
  readonly entry: GroupEntry
  /** A name in the range of the group. */
  readonly name: string
  /** The address of a present member, from which the liar copies the parts of the group's trail that it needs. */
  readonly source: string
}

export class FormerMember {
  readonly #world: WorkloadWorld
  readonly #fleet: Pick<Fleet, 'directory' | 'living' | 'membersOf'>
  readonly #kept: Directory[] = []

  constructor(world: WorkloadWorld, fleet: Pick<Fleet, 'directory' | 'living' | 'membersOf'>) {
    this.#world = world
    this.#fleet = fleet
  }

  /** Collects the directories that nodes serve, until the workload ends. */
  async keepDirectories(client: SimulatedClient): Promise<void> {
    for (let turn = 0; this.#world.busy(); turn++) {
      await client.sleep(pauseMs)
      if (this.#fleet.directory.entries.length > 0) await this.keepDirectory(client, turn)
    }
  }

  /** @param turn - chooses the node that is asked. */
  async keepDirectory(client: SimulatedClient, turn = 0): Promise<void> {
    const { living } = this.#fleet
    const dial = simulatedDial(this.#world, client.process)
    try {
      this.#kept.push(await dial(living[turn % living.length]!.address, () => undefined).groups())
    } catch (error) {
      client.expected(error)
    }
  }

  /**
   * To be called once the kept directories are older than a client accepts. Does nothing if no node has left a group.
   */
  async lieTo(client: SimulatedClient): Promise<void> {
    const lie = this.#kept.flatMap((directory) => this.#liesWith(directory)).at(-1)
    if (lie === undefined) return
    const { liar, name } = lie
    try {
      const log = await client.connect({ endpoints: [liar.address], dial: this.#dial(client, lie) })
      await log.kv(namespaces.kv).put(name, `${canaryText} for a former member`)
    } catch (error) {
      if (!(error instanceof CipherlogError) || error instanceof InvariantViolation) throw error
      this.#world.counts.add('former member not believed')
      return
    }
    throw new InvariantViolation('A client believed a node that had left the group.', { node: liar.name })
  }

  #liesWith(directory: Directory): Lie[] {
    const fleet = this.#fleet
    const serving = directory.entries.map((bytes) => decode(groupEntry, bytes)).filter(({ successors }) => !successors)
    return serving.flatMap((entry) => {
      const present = fleet.membersOf(fleet.directory.entries[entry.number]!)
      const liar = fleet.membersOf(entry).find((member) => !present.includes(member) && !member.damaged)
      const name = liar !== undefined && nameIn(entry, this.#world.blueprint)
      return name ? [{ liar, directory, entry, name, source: present[0]!.address }] : []
    })
  }

  #dial(client: SimulatedClient, { liar, directory, entry, source }: Lie): Dial {
    const honest = simulatedDial(this.#world, client.process)
    const cutOff = (): Connection => honest('https://nowhere.simulation', () => undefined)
    const inGroup = (group: Uint8Array): Connection => {
      if (!equalBytes(group, entry.group)) return cutOff()
      const present = honest(source, () => undefined).inGroup(group)
      const session = () => Promise.resolve({ highWaterMark: 0, open: [], lastAnswer: undefined })
      return { ...present, session, propose: (proposal) => madeUpAnswer(liar, present, proposal) }
    }
    return withCalls(
      (address, ...rest) => (address === liar.address ? honest(address, ...rest) : cutOff()),
      (_, { address }) => (address === liar.address ? { groups: () => Promise.resolve(directory), inGroup } : {}),
    )
  }
}

async function madeUpAnswer(
  { keys }: SimulatedReplica,
  group: Connection,
  { kind, signed }: Parameters<Connection['propose']>[0],
): ReturnType<Connection['propose']> {
  const { origin } = checkpointIn((await group.checkpoint()).checkpoint)
  const count = kind === entryKinds.commandBundle ? bundleIn(signed).heads.length : 1
  const statement = encode(applied, {
    version: 1,
    origin,
    leaf: madeUpLeaf,
    digest: sha256(signed),
    verdicts: Array.from({ length: count }, () => verdicts.applied),
  })
  const signature = signLabelled(keys.answer, labels.applied, statement)
  return { applied: encode(signedApplied, [statement, signature]), duplicate: false }
}
