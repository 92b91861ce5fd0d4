/**
 * The API of a member. It always calls the current replica object, which changes when a snapshot is installed. Streams
 * from before the change end with an error, and their clients reconnect.
 */
import type { NodeApi } from '../node-api.ts'
import { readinessOf } from '../problem.ts'
import type { GroupMember } from './group-member.ts'

/** @param hasWitnesses - whether this node collects signatures of outside witnesses for the log; default: it does not. */
export function memberApi(
  member: Pick<GroupMember, 'replica' | 'erasures' | 'problems'>,
  hasWitnesses: () => boolean = () => false,
): NodeApi {
  return {
    get followed() {
      return member.replica.followed
    },
    propose: (proposal) => member.replica.propose(proposal),
    status: (query) => member.replica.status(query),
    keyEvents: (from, max) => member.replica.keyEvents(from, max),
    checkpoint: () => member.replica.checkpoint(),
    groups: () => member.replica.groups(),
    receipt: (leaf, waitMs, signal, generation) => member.replica.receipt(leaf, waitMs, signal, generation),
    leaf: (index, generation, reader) => member.replica.leaf(index, generation, reader),
    value: (query) => member.replica.value(query),
    values: (query) => member.replica.values(query),
    list: (query) => member.replica.list(query),
    confirm: (query) => member.replica.confirm(query),
    confirmLeaves: (leaves) => member.replica.confirmLeaves(leaves),
    history: (query) => member.replica.history(query),
    cell: (query) => member.replica.cell(query),
    cells: (query) => member.replica.cells(query),
    envelopes: (query) => member.replica.envelopes(query),
    envelopesById: (query) => member.replica.envelopesById(query),
    erasures: () => member.erasures(),
    envelope: (id, reader) => member.replica.envelope(id, reader),
    session: (client, number, ended) => member.replica.session(client, number, ended),
    findCommand: (query) => member.replica.findCommand(query),
    watch: (query, signal) => member.replica.watch(query, signal),
    witnessed: () => (hasWitnesses() ? member.replica.witnessedReads.answers : undefined),
    trailFile: (path) => member.replica.trailFile(path),
    bodiesArePublic: () => member.replica.bodiesArePublic(),
    ready: () => readinessOf(member.problems()),
  }
}
