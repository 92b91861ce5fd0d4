/** `cipherlog import` of amounts from a CSV file into three nodes, with the time and the memory of the command. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { root } from '../../scripts/pack/entries.ts'
import type { BenchContext } from '../bench.ts'
import { cpuSecondsOf, residentMegabytes } from '../cpu.ts'
import { measured, type Table } from '../report.ts'
import { createCounter, SealedCluster } from '../sealed.ts'

const customers = 100
const sampleEveryMs = 200

/** Measures once, whatever the number of rounds. */
export async function measureImport(context: BenchContext): Promise<Table[]> {
  const { folder, quick, choices, scope, say } = context
  const count = choices.entries ?? (quick ? 40 : 10_000)
  say('starting the nodes')
  const cluster = await SealedCluster.create(join(folder, 'import'), context)
  await createCounter(cluster.log, 'usage')
  const amounts = Array.from({ length: count }, (_, i) => (i * 7919) % 100_000)
  const file = join(folder, 'amounts.csv')
  await writeFile(file, ['customer,amount', ...amounts.map((amount, i) => `c${i % customers},${amount}`)].join('\n'))

  say(`importing ${count} amounts`)
  const words = ['import', 'usage', file, '--amount-field', 'amount', '--cell-field', 'customer']
  const env = { ...process.env, CIPHERLOG_DIR: cluster.profile.directory, CIPHERLOG_PASSPHRASE: cluster.passphrase }
  const [began, nodesBefore] = [performance.now(), await cpuSecondsOf(cluster.pids)]
  const command = spawn(process.execPath, [join(root, 'packages/cli/bin/cipherlog.js'), ...words], {
    env,
    stdio: ['ignore', 'ignore', 'inherit'],
  })
  scope.defer(() => void command.kill())
  const ended = once(command, 'exit').then(() => true)
  const samples: { readonly megabytes: number; readonly cpu: number }[] = []
  while (!(await Promise.race([ended, setTimeout(sampleEveryMs, false)]))) {
    const [memory, cpu] = await Promise.allSettled([residentMegabytes(command.pid!), cpuSecondsOf([command.pid!])])
    // The process may end between two samples.
    if (memory.status === 'fulfilled' && cpu.status === 'fulfilled')
      samples.push({ megabytes: memory.value, cpu: cpu.value })
  }
  if (command.exitCode !== 0) throw new Error(`the import ended with ${command.exitCode ?? command.signalCode}`)
  const seconds = (performance.now() - began) / 1000
  const nodesCpu = (await cpuSecondsOf(cluster.pids)) - nodesBefore

  await (await cluster.log.counter('usage').add(0n)).receipt()
  let total = 0n
  for await (const { value } of cluster.log.counter('usage').list({ values: true })) total += value
  if (total !== BigInt(amounts.reduce((sum, amount) => sum + amount))) throw new Error('the sums are wrong')

  const peak = (quarter: number): number => {
    const [from, to] = [Math.floor((samples.length * (quarter - 1)) / 4), Math.ceil((samples.length * quarter) / 4)]
    return Math.max(...samples.slice(from, to).map(({ megabytes }) => megabytes))
  }
  const rows = {
    'seconds, from start to exit': seconds,
    'amounts a second': count / seconds,
    's of CPU of the command': samples.at(-1)!.cpu,
    's of CPU of all nodes': nodesCpu,
    'MB of the command, peak in the second quarter': peak(2),
    'MB of the command, peak in the last quarter': peak(4),
  }
  return [
    {
      title: `\`cipherlog import\` of ${count.toLocaleString('en-US')} amounts`,
      columns: [`${cluster.nodes.length} nodes on the same machine`, 'one run'],
      rows: Object.entries(rows).map(([title, value]) => [title, measured([value])]),
      notes: [`Each amount has a range proof and an idempotency key, and goes to one of ${customers} cells.`],
    },
  ]
}
