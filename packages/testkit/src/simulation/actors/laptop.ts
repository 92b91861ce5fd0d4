/**
 * A client whose lid is closed at the worst moment: a group has applied its command, and the answer never reaches it.
 * It sleeps while that group is split, merged and moved. When it wakes it must learn that the command was applied,
 * because it would write it again otherwise.
 */
import { CommandOutcomeUnknownError, RejectedError, type Cipherlog, type Done, type Identity } from '@cipherlog/client'
import { errorCode, ProposalOutcomeUnknownError, RefusedError } from '@cipherlog/core'
import { entryKinds } from '@cipherlog/format'
import { Operator } from '@cipherlog/operator'
import { namespaces } from '../world/blueprint.ts'
import { simulatedDial, withCalls } from '../world/client-link.ts'
import type { Fleet } from '../world/fleet.ts'
import { canaryText, type SimulatedClient, type WorkloadWorld } from './workload.ts'

const pauseMs = 300

export class Laptop {
  readonly #world: WorkloadWorld
  readonly #fleet: Pick<Fleet, 'directory'>
  readonly #client: SimulatedClient
  #lid: 'open' | 'closing' | 'closed' | 'open again' = 'open'

  constructor(world: WorkloadWorld, fleet: Pick<Fleet, 'directory'>, client: SimulatedClient) {
    this.#world = world
    this.#fleet = fleet
    this.#client = client
  }

  get isAsleep(): boolean {
    return this.#lid === 'closed'
  }

  wake(): void {
    this.#lid = 'open again'
    this.#world.scheduler.resume(this.#client.process)
  }

  async work(): Promise<void> {
    // With an identity of its own, no other client ends its session.
    const identity = await this.#whileBusy(() => this.#register())
    const log = identity && (await this.#whileBusy(() => this.#connect(identity)))
    if (log === undefined) return
    for (let count = 1; this.#world.busy(); count++) {
      await this.#client.sleep(pauseMs)
      if (this.#lid === 'open' && this.#fleet.directory.entries.length > 0) this.#lid = 'closing'
      if (this.#lid === 'closing') await this.#write(log, `${canaryText} laptop ${count}`)
    }
  }

  async #whileBusy<T>(attempt: () => Promise<T>): Promise<T | undefined> {
    while (this.#world.busy()) {
      try {
        return await attempt()
      } catch (error) {
        if (errorCode(error)?.startsWith('ERR_REGISTRY_') !== true) this.#client.expected(error)
        await this.#client.sleep(pauseMs)
      }
    }
    return undefined
  }

  async #register(): Promise<Identity> {
    const operator = new Operator(await this.#client.log(), { signers: [this.#world.blueprint.operator] })
    return operator.addClient({ grants: [{ namespaces: '*', operations: ['envelope', 'append'] }] })
  }

  #connect(identity: Identity): Promise<Cipherlog> {
    const { process } = this.#client
    const dial = withCalls(simulatedDial(this.#world, process), (connection, { group }) => ({
      propose: async (proposal) => {
        const answer = await connection.propose(proposal)
        if (this.#lid !== 'closing' || group === undefined || proposal.kind !== entryKinds.commandBundle) return answer
        this.#lid = 'closed'
        process.paused = true
        await this.#client.sleep(1)
        throw new ProposalOutcomeUnknownError()
      },
    }))
    return this.#client.connect({ identity, dial })
  }

  async #write(log: Cipherlog, value: string): Promise<void> {
    const { history, counts } = this.#world
    history.writing(value, this.#client.process.name)
    let done: Done | undefined
    try {
      done = await log.log(namespaces.log).append(value)
    } catch (error) {
      if (!(error instanceof CommandOutcomeUnknownError)) return this.#client.expected(error)
      done = await this.#untilKnown(error)
    }
    if (done === undefined) return history.neverApplied(value)
    history.acknowledged(value, done)
    if (this.#lid !== 'open again') return
    const { position } = done
    const hasEnded = this.#fleet.directory.entries.some(
      ({ generation, successors }) => successors !== undefined && position.includes(`/${generation}#`),
    )
    counts.add(hasEnded ? 'laptop woke after the end of its log' : 'laptop woke')
  }

  /** Asks as an application should. Undefined: the command was not applied, and would be written again. */
  async #untilKnown({ resend }: CommandOutcomeUnknownError): Promise<Done | undefined> {
    for (;;) {
      try {
        return await resend()
      } catch (error) {
        if (error instanceof RefusedError || error instanceof RejectedError) return undefined
        this.#client.expected(error)
        await this.#client.sleep(pauseMs)
      }
    }
  }
}
