/** The commands of `cipherlog`, and the reasons why some of them have no step in the model. */
import { Readable, Writable } from 'node:stream'
import type { Command } from 'commander'
import { createProgram } from '../../packages/cli/src/program.ts'

const reasons: Readonly<Record<string, string>> = {
  'It changes nothing on the log, in a keyring or on a node.': `get, list, find, sql, history, disclose, read, log, watch, status, doctor, completion,
    namespaces list, indexes list, circuits build, circuits test, circuits list, cluster status, cluster groups, cluster groups explain,
    cluster nodes, backup open, keys list, kit check, operators list, ceremony begin, ceremony contribute,
    ceremony verify, trustees begin, polls list, polls result, receipt verify, audit page, audit policy, audit watch, audit evidence, demo tamper,
    files get, files list`,
  'It only calls a method of the SDK or the operator, which has a step.': `put, delete, append, add, resume,
    clients change-key, keys create, keys rekey, trustees contribute, trustees register, polls create, polls vote, polls open,
    files delete, files erase, files sweep`,
  'It serves the SDK to other programs, and keeps no state of its own (agent-calls.test.ts, long/bridge.test.ts).':
    'agent, bridge in, bridge out',
  'The model creates its clusters with the same function, and starts their nodes itself (long/operations.test.ts).':
    'init, up, down',
  'It needs a Kubernetes cluster, and uses the code of cluster add, replace and remove (long/helm.test.ts).':
    'kubernetes init, kubernetes approve, kubernetes shrink',
  'It steers automatic placement, which has a simulator of its own (driver/simulation.test.ts, group-nodes.test.ts).':
    'cluster groups limits, cluster nodes zone, cluster nodes retire, cluster nodes promote, cluster nodes demote',
  'It uploads real proving keys; the model registers a circuit with a trapdoor by the same event (promises/stock.test.ts).':
    'circuits register, ceremony register',
  'It changes who may sign events, which no read of an application shows (operators.test.ts).':
    'operators key, operators change, operators recover, operators refuse',
  'It changes only how the file of a keyring is encrypted (shared-keyring.test.ts).': 'keys change-passphrase',
  'A witness only cosigns, outside of the cluster (witness.test.ts).': 'witness init, witness run, witness ask',
}

export const excusedCommands: readonly string[] = Object.values(reasons).flatMap((list) => list.split(/,\s+/))

/** The commands that do something, without hidden aliases. */
export function allCommands(): string[] {
  const nowhere = new Writable({ write: (_chunk, _encoding, done) => done() })
  const io = { stdin: Readable.from([]), stdout: nowhere, stderr: nowhere, env: {} }
  const below = (parent: Command, path: readonly string[]): string[] =>
    parent
      .createHelp()
      .visibleCommands(parent)
      .filter((command) => command.name() !== 'help')
      .flatMap((command) => {
        const words = [...path, command.name()]
        const hasAction = Reflect.get(command, '_actionHandler') !== null
        return [...(hasAction ? [words.join(' ')] : []), ...below(command, words)]
      })
  return below(createProgram({ ...io, stopSignal: () => new AbortController().signal }), [])
}

/** The command that a line begins with. */
export function commandOf(line: string, commands: readonly string[]): string | undefined {
  return commands.findLast((command) => `${line} `.startsWith(`${command} `))
}
