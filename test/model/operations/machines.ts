/** The namespace of an application's own state machine (../machines/tickets.ts). */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import type { Cipherlog } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { loadMachine } from '@cipherlog/server'
import type Tickets from '../machines/tickets.ts'
import type { Scene } from '../scene.ts'
import { machinesFolder } from '../world/hosts.ts'
import { name, names, oneOf, operation, skipped } from './operation.ts'

const namespace = 'pipeline'
const pointsMax = 5
const machine = await loadMachine<typeof Tickets>(join(machinesFolder, 'tickets.ts'))
const ticketsOf = (log: Cipherlog) => log.machine<typeof Tickets, number>(namespace, machine)

/** The guest has no grant for this namespace. */
const by = oneOf('veteran', 'veteran', 'fresh', 'admin')
const call = oneOf('write', 'raise', 'raise', 'raise', 'close')

export const machines = {
  /** Creates the namespace if it is missing, and writes every name, so that a split can fall between them. */
  addTickets: operation('alone', 6, {}, async (scene) => {
    if (scene.model.stored.tickets === undefined) await createNamespace(scene)
    for (const name of names) await callMachine(scene, await scene.handle('veteran'), 'write', name)
  }),

  ticket: operation('write', 14, { by, call, name }, async (scene, step) => {
    if (scene.model.stored.tickets === undefined) return skipped
    await callMachine(scene, await scene.handle(step.by), step.call, step.name)
  }),

  /** With `isSent`, a client with a harmless definition passes its own trial, so that the replicas meet the slip. */
  slip: operation(
    'write',
    6,
    { by, kind: oneOf('clock', 'random', 'loop', 'throw', 'variable'), name, isSent: oneOf(true, false) },
    async (scene, step) => {
      const log = await scene.handle(step.by)
      if (scene.model.stored.tickets === undefined) return skipped
      await checkTickets(scene, log)
      if (log.view.current.registry.namespace(namespace)!.application!.isolated !== true) return skipped
      const { definition, code } = machine
      const harmless = {
        ...definition,
        operations: { ...definition.operations, slip: { apply: () => ({ state: 0 }) } },
      }
      const tickets = step.isSent
        ? log.machine<typeof Tickets>(namespace, { definition: harmless, code })
        : ticketsOf(log)
      const isInvalid = !step.isSent && ['clock', 'random'].includes(step.kind)
      await assert.rejects(tickets.call('slip', step.name, { args: step.kind }), {
        code: isInvalid ? 'ERR_MACHINE_INVALID' : 'ERR_REJECTED_COMMAND',
      })
      await checkTickets(scene, log)
    },
  ),

  tickets: operation('read', 4, { by }, async (scene, step) => checkTickets(scene, await scene.handle(step.by))),
}

async function createNamespace(scene: Scene): Promise<void> {
  const admin = await scene.handle('admin')
  const { registry } = await admin.view.refresh()
  const { keyset } = registry.namespace('people')!
  const { client } = admin.identity!
  const operator = new Operator(admin, { onWarning: scene.safe.heed })
  const application = { version: machine.version, code: machine.code }
  await operator.createNamespace(
    { name: namespace, machine: machine.name, application, suite: 1, keyset },
    { force: true },
  )
  const grant = { namespaces: namespace, operations: ['envelope', ...machine.operations] }
  await operator.setGrants(client, [grant, ...registry.client(client)!.grants])
  scene.model.stored.tickets = new Map()
}

async function callMachine(scene: Scene, log: Cipherlog, op: 'write' | 'raise' | 'close', name: string): Promise<void> {
  const tickets = scene.model.stored.tickets!
  const before = tickets.get(name)
  const [value, more] = [scene.next(), 2]
  const { refused, done } = await (op === 'write'
    ? ticketsOf(log).call(op, name, { value })
    : op === 'raise'
      ? ticketsOf(log).call(op, name, { args: more })
      : ticketsOf(log).call(op, name))
  const isFull = op === 'raise' && before !== undefined && before.state + more > pointsMax
  assert.equal(refused, op !== 'write' && before === undefined ? 'gone' : isFull ? 'full' : undefined, 'the refusal')
  if (done === undefined) return
  const { position } = done
  if (op === 'close') tickets.delete(name)
  else if (op === 'write') tickets.set(name, { state: before?.state ?? 0, value, position })
  else tickets.set(name, { state: before!.state + more, value: before!.value, position })
}

export async function checkTickets(scene: Scene, log: Cipherlog): Promise<void> {
  const { tickets } = scene.model.stored
  if (tickets === undefined) return
  for (const name of names) {
    const found = await ticketsOf(log).get(name)
    const ticket = found && { state: found.state, value: found.value, position: found.position }
    assert.deepEqual(ticket, tickets.get(name), 'a ticket')
  }
  const listed: [string, object][] = []
  for await (const { name, state, value, position } of ticketsOf(log).list()) {
    listed.push([name, { state, value, position }])
  }
  assert.deepEqual(new Map(listed), tickets, 'the listed tickets')
  assert.equal(listed.length, tickets.size, 'how many tickets are listed')
}
