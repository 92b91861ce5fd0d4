/** The peak memory of backup, audit and restore at N and 10 N names, and the disk and memory of a node that holds them. Linux only. */
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { cp, mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import {
  connectAs,
  createCluster,
  listNodes,
  readProfile,
  registerOwnClient,
  startNodes,
  stopNodes,
} from '@cipherlog/cluster'
import { inMemory, type Cipherlog } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { pollUntil, systemClock } from '@cipherlog/core'
import { alone, SkippedError, type Bench, type BenchContext } from '../bench.ts'
import { measured, ratio } from '../report.ts'

const run = promisify(execFile)
const passphrase = 'only for this bench'
const heapMegabytes = 256
const valueBytes = 100
const bin = fileURLToPath(import.meta.resolve('@cipherlog/cli/bin'))

/** `maxRSS` would include the memory that the parent had when it forked. */
const reportUsage = `import { readFileSync, writeSync } from 'node:fs'
  import { isMainThread } from 'node:worker_threads'
  if (isMainThread) process.on('exit', () => writeSync(2,
    '\\n' + JSON.stringify({ ...process.cpuUsage(), status: readFileSync('/proc/self/status', 'utf8') })))`

interface Figures {
  readonly commands: Map<string, { readonly peak: number; readonly cpuSeconds: number }>
  readonly megabytes: Map<string, number>
}

export const memory: Bench = {
  name: 'memory',
  about: 'peak memory of backup, audit and restore as the names grow tenfold; --out keeps the data for the next run',
  takes: ['entries', 'out'],
  rounds: 1,
  async run(context) {
    if (process.platform !== 'linux') throw new SkippedError('This bench reads /proc, which only Linux has.')
    const { entries = context.quick ? 1_000 : 2_000_000, out = context.folder } = context.choices
    const sizes = [Math.ceil(entries / 10), entries]
    const dataOf = (size: number): string => resolve(out, `names-${size}`)
    await mkdir(out, { recursive: true })
    for (const size of sizes) await alone(context, (own) => fill(own, dataOf(size), size))
    const rounds: Figures[][] = [[], []]
    for (let round = 0; round < context.rounds; round++) {
      for (const [i, size] of sizes.entries())
        rounds[i]!.push(await alone(context, (own) => measure(own, dataOf(size))))
    }
    const bySize = (figure: (of: Figures) => number) => rounds.map((all) => measured(all.map(figure)))
    const columns = (unit: string) => sizes.map((size) => `${unit} at ${size.toLocaleString('en-US')}`)
    const { commands, megabytes } = rounds[0]![0]!
    return [
      {
        title: `Commands with a heap of ${heapMegabytes} MB`,
        columns: ['command', ...columns('peak MB'), 'growth', ...columns('CPU s')],
        rows: [...commands.keys()].map((row) => {
          const peaks = bySize((of) => of.commands.get(row)!.peak)
          return [row, ...peaks, ratio(peaks[1]!, peaks[0]!), ...bySize((of) => of.commands.get(row)!.cpuSeconds)]
        }),
        notes: [
          `Values have ${valueBytes} bytes. One name in 100 has a subject of its own. One in 10 is written twice, in a namespace that keeps only the newest value.`,
          'The peak is that of the resident set, with all threads and mapped files.',
        ],
      },
      {
        title: 'One node and its backup',
        columns: ['part', ...columns('MB')],
        rows: [...megabytes.keys()].map((row) => [row, ...bySize((of) => of.megabytes.get(row)!)]),
        notes: [],
      },
    ]
  },
}

async function start({ scope }: BenchContext, folder: string) {
  const nodes = await startNodes(await listNodes(folder))
  scope.defer(async () => void (await stopNodes(nodes)))
  const log = await connectAs(await readProfile(folder), passphrase, { memory: inMemory() })
  scope.defer(() => log.close())
  return { log, status: () => readFile(`/proc/${nodes[0]!.pid}/status`, 'utf8') }
}

/** Creates a cluster with that many names, unless an earlier run has. The status of its node is written last. */
async function fill(context: BenchContext, folder: string, size: number): Promise<void> {
  if (existsSync(join(folder, 'node-status'))) return
  await rm(folder, { recursive: true, force: true })
  await createCluster(folder, { name: 'memory.example', nodes: 1, passphrase, logN: 14 })
  const { log, status } = await start(context, folder)
  await registerOwnClient(log)
  const operator = new Operator(log)
  const { keyset } = await operator.createKeyset({ suite: 1, readers: [log.keyring] })
  await operator.createNamespace({ name: 'records', machine: 'kv', suite: 1, keyset })
  await operator.createNamespace({ name: 'newest', machine: 'kv', suite: 1, keyset, retention: { keepMs: 0 } })
  const [records, newest, value] = [log.kv('records'), log.kv('newest'), new Uint8Array(valueBytes)]
  let next = 0
  const write = async (): Promise<void> => {
    for (let i = next++; i < size; i = next++) {
      const name = `user${String(i).padStart(8, '0')}`
      if (i % 100_000 === 0) context.say(`writing name ${i} of ${size}`)
      if (i < size / 10) await newest.put(name, value).then(() => newest.put(name, value))
      else await records.put(name, value, i % 90 === 0 ? { subject: name } : {})
    }
  }
  await Promise.all(Array.from({ length: 512 }, write))
  await (await records.put('last', value)).receipt({ published: true })
  await writeFile(join(folder, 'node-status'), await status())
}

/** Retention drops only what a snapshot has passed, and an erasure causes one. The oldest pack is swept last. */
async function dropBodies(log: Cipherlog, packs: string): Promise<void> {
  const msMax = 900_000
  await log.kv('records').put('erased', 1, { subject: 'erased' })
  await log.untilErased(await log.eraseSubject('erased'), { timeoutMs: msMax })
  // A pack that is not full keeps its bodies.
  if (!existsSync(join(packs, '001'))) return
  const hasDropped = async () => (await readFile(join(packs, '000'))).includes(Buffer.alloc(valueBytes), 2048)
  if (!(await pollUntil(systemClock, { msMax, pollMs: 1000 }, hasDropped)))
    throw new Error('Retention dropped nothing.')
}

async function measure(context: BenchContext, original: string): Promise<Figures> {
  const work = join(context.folder, 'work')
  const [cluster, backups, store] = [join(work, 'cluster'), join(work, 'backups'), join(work, 'store')]
  context.scope.defer(() => rm(work, { recursive: true, force: true }))
  await cp(original, cluster, { recursive: true })
  const { commands, megabytes }: Figures = { commands: new Map(), megabytes: new Map() }
  const command = async (row: string, ...args: string[]): Promise<void> => {
    const hook = `--import=data:text/javascript,${encodeURIComponent(reportUsage)}`
    const env = { ...process.env, CIPHERLOG_DIR: cluster, CIPHERLOG_PASSPHRASE: passphrase }
    const running = run(process.execPath, [`--max-old-space-size=${heapMegabytes}`, hook, bin, ...args], { env })
    context.scope.defer(() => void running.child.kill())
    const { stdout, stderr } = await running
    const used = JSON.parse(stderr.split('\n').at(-1)!) as NodeJS.CpuUsage & { status: string }
    commands.set(row, { peak: peakOf(used.status), cpuSeconds: (used.user + used.system) / 1e6 })
    context.say(`${row}: ${JSON.stringify(commands.get(row))}\n${stdout}`)
  }
  megabytes.set(
    'peak memory of the node while it is filled',
    peakOf(await readFile(join(original, 'node-status'), 'utf8')),
  )
  for (const part of ['trail', 'state', 'snapshots', 'wal', '']) {
    megabytes.set(`data/${part}`, await diskOf(join(original, 'nodes/1/data', part)))
  }
  await alone(context, async (own) => {
    const { log } = await start(own, cluster)
    await dropBodies(log, join(cluster, 'nodes/1/data/trail/tile/body'))
    context.say('bodies are dropped')
    const backup = ['backup', backups, '--keep', '3', '--store', store]
    await command('first backup', ...backup)
    megabytes.set('backup', await diskOf(backups)).set('kept store', await diskOf(store))
    await (await log.kv('records').put('one more', 1)).receipt({ published: true })
    await command('backup after one put, with the kept store', ...backup)
  })
  await command('audit', 'audit', 'verify', join(backups, 'latest/trail'))
  await command('restore', 'restore', backups, '--nodes', '1', '--yes')
  return { commands, megabytes }
}

const peakOf = (status: string): number => Number(/VmHWM:\s+(\d+)/.exec(status)![1]) * 0.001024
const diskOf = async (path: string): Promise<number> =>
  existsSync(path) ? parseInt((await run('du', ['-sk', path])).stdout) * 0.001024 : 0
