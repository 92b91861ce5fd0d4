/**
 * The operator of the simulated cluster. It replaces replicas whose disks are gone by new ones with new keys, as
 * docs/reference/protocol.md "Members" says (cosigner set, learner, one joint change), and removes voters and adds them
 * again. It repeats each step until it succeeds.
 */
import { CipherlogError, errorCode } from '@cipherlog/core'
import { roles } from '@cipherlog/format'
import { Operator } from '@cipherlog/operator'
import { confStateOf } from '@cipherlog/raft'
import { cosignerMemberOf, possessionOf } from '@cipherlog/registry'
import type { Configuration, GroupMember, MembershipChange } from '@cipherlog/server/pipeline'
import type { SimulatedReplica } from '../world/simulated-replica.ts'
import type { SimulatedClient, OperatorWorld } from './workload.ts'
import { presentSoftware } from '../world/software.ts'

/** An answer that has not come by then never comes, because its replica has ended. */
const answerMsMax = 25_000
const pauseMs = 300

export class Administrator {
  readonly #world: OperatorWorld
  readonly #client: SimulatedClient
  #known: { readonly appliedIndex: number; readonly configuration: Configuration }

  constructor(world: OperatorWorld, client: SimulatedClient) {
    this.#world = world
    this.#client = client
    this.#known = { appliedIndex: 0, configuration: confStateOf([]) }
  }

  /** Works until the workload ends, and then finishes the present step. */
  async work(replacements: number, excursions: number): Promise<void> {
    const { busy, prng } = this.#world
    let [replaced, taken] = [0, 0]
    while (busy()) {
      await this.#client.sleep(500 + prng.float() * 2500)
      if (!busy()) return
      const old = this.#world.faults.replaceable
      if (replaced < replacements && old !== undefined) {
        replaced++
        await this.replace(old)
      } else if (taken < excursions) {
        taken++
        await this.#takeOutAndIn()
      }
    }
  }

  async replace(old: SimulatedReplica): Promise<void> {
    const { counts, blueprint, fleet, faults } = this.#world
    counts.add('disk wiped')
    faults.replaced(old)
    const joiner = fleet.replace(old)
    const keys = fleet.living.map((replica) => replica.keys)
    await this.#until('cosigner set changed', async () => {
      const operator = new Operator(await this.#client.log(), { signers: [blueprint.operator] })
      await operator.cosignerSet({
        members: keys.map(cosignerMemberOf),
        answerPossession: ({ cluster, index }) => possessionOf(keys[index]!.answer, roles.answer, cluster),
      })
    })
    const addresses = [{ peerId: joiner.id, peers: `${joiner.name}.simulation:7000`, api: joiner.address }]
    await this.#change('learner added', [{ type: 'addLearner', peer: joiner.id }], addresses, ({ learners, voters }) =>
      [...learners, ...voters].includes(joiner.id),
    )
    await this.#change(
      'replica replaced',
      [
        { type: 'remove', peer: old.id },
        { type: 'addVoter', peer: joiner.id },
      ],
      addresses,
      ({ voters }) => voters.includes(joiner.id) && !voters.includes(old.id),
    )
  }

  /** A voter leaves the group and keeps its disk, and then comes back. */
  async #takeOutAndIn(): Promise<void> {
    const { prng, fleet, faults } = this.#world
    // The voter's disk must stay whole, and the others must suffice without it.
    const candidates = fleet.isWhole ? fleet.living.filter((replica) => !faults.isUnlucky(replica)) : []
    if (candidates.length === 0) return
    faults.sparesDisks = true
    const replica = prng.pick(candidates)
    const { id, name, address } = replica
    const addresses = [{ peerId: id, peers: `${name}.simulation:7000`, api: address }]
    await this.#change('voter removed', [{ type: 'remove', peer: id }], [], ({ voters }) => !voters.includes(id))
    // A replica outside the group is not asked which rules it knows. So it comes back with software that knows all.
    fleet.install(replica, presentSoftware)
    await this.#client.sleep(prng.float() * 1000)
    await this.#change('learner added', [{ type: 'addLearner', peer: id }], addresses, ({ learners, voters }) =>
      [...learners, ...voters].includes(id),
    )
    await this.#change('voter added', [{ type: 'addVoter', peer: id }], addresses, ({ voters }) => voters.includes(id))
    faults.sparesDisks = false
  }

  async #change(
    what: string,
    changes: MembershipChange['changes'],
    addresses: MembershipChange['addresses'],
    isDone: (configuration: Configuration) => boolean,
  ): Promise<void> {
    const { prng } = this.#world
    await this.#until(what, async () => {
      const member = this.#leader()
      if (member === undefined) throw new CipherlogError('ERR_UNAVAILABLE', 'Nobody leads.')
      const configuration = this.#configuration()
      if (configuration.votersOutgoing.length === 0 && isDone(configuration)) return
      const transition = prng.pick(['auto', 'jointImplicit'] as const)
      const change = { transition, changes, addresses, force: false }
      const done = await this.#ask(() => member.cluster.changeMembership(change))
      this.#known = { appliedIndex: done.index, configuration: done.configuration }
    })
  }

  #leader(): GroupMember | undefined {
    return this.#members().find(({ replicator }) => replicator.leadingSince() !== undefined)
  }

  /**
   * The configuration at the latest entry that any replica has applied. The only running leader may be deposed and not
   * know it.
   */
  #configuration(): Configuration {
    for (const { ledger, replicator } of this.#members()) {
      if (ledger.appliedIndex < this.#known.appliedIndex) continue
      this.#known = { appliedIndex: ledger.appliedIndex, configuration: replicator.status().configuration }
    }
    return this.#known.configuration
  }

  #members(): readonly GroupMember[] {
    return this.#world.fleet.living.flatMap(({ running }) =>
      running?.process.paused === false ? [running.member] : [],
    )
  }

  /** Asks the present leader. It may end before it answers. */
  #ask<T>(ask: () => Promise<T>): Promise<T> {
    const { scheduler } = this.#world
    const leader = this.#world.fleet.living.find(({ running }) => running?.member === this.#leader())
    return new Promise<T>((resolve, reject) => {
      const timeout = scheduler.after(answerMsMax, this.#client.process, 'no answer', () =>
        reject(new CipherlogError('ERR_TIMEOUT', 'No answer came.')),
      )
      const settle = (act: () => void): void => {
        timeout.cancel()
        scheduler.after(1, this.#client.process, 'answer', act)
      }
      scheduler.as(leader?.process, () => {
        ask().then(
          (value) => settle(() => resolve(value)),
          (error: unknown) => settle(() => reject(error as Error)),
        )
      })
    })
  }

  /** Repeats an attempt until it succeeds. Refusals that faults do not explain are thrown. */
  async #until(what: string, attempt: () => Promise<void>): Promise<void> {
    for (;;) {
      try {
        await attempt()
        this.#world.counts.add(what)
        return
      } catch (error) {
        const code = errorCode(error) ?? ''
        if (code.startsWith('ERR_MEMBERSHIP_') || code.startsWith('ERR_REGISTRY_')) {
          this.#world.counts.add(`administrator saw ${code}`)
        } else {
          this.#client.expected(error)
        }
        await this.#client.sleep(pauseMs)
      }
    }
  }
}
