/**
 * The CPU of short processes that use the package as it is installed, compared with an empty Node process. The keyring
 * has the default cost of scrypt, so each process that opens it pays for one key derivation.
 */
import { execFile } from 'node:child_process'
import { cp, mkdir, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { root } from '../scripts/pack/entries.ts'
import { inTurns, type Bench } from './bench.ts'
import { measured, ratio } from './report.ts'
import { namespace, SealedCluster } from './sealed.ts'

const value = 'a cold value'

/** Loaded before each program. It writes the CPU time of all threads, in milliseconds, as the last line of stderr. */
export const meter = `process.on('exit', () => {
  const { user, system } = process.cpuUsage()
  require('node:fs').writeSync(2, '\\n' + (user + system) / 1000)
})`

const application = `import { Cipherlog } from 'cipherlog'
const log = await Cipherlog.open(process.env.CIPHERLOG_DIR)
const { verdict } = await log.kv('${namespace}').put('cold', '${value}')
console.log(verdict)
await log.close()`

/** The default cost of a keyring, which no change to the start can save. */
const scrypt = `const cost = { N: 2 ** 17, r: 8, p: 1, maxmem: 2 ** 28 }
console.log(require('node:crypto').scryptSync('passphrase', 'salt', 32, cost).length)`

const command = 'dist/bin/cipherlog.js'
const cases = [
  { title: 'an empty Node process', words: ['empty.js'], prints: '' },
  { title: 'one run of scrypt and nothing else', words: ['scrypt.cjs'], prints: '32' },
  { title: 'import, `open` and one put', words: ['application.js'], prints: 'applied' },
  { title: '`cipherlog --help`', words: [command, '--help'], prints: 'Usage:' },
  { title: '`cipherlog get`', words: [command, 'get', namespace, 'cold'], prints: value },
]

export const cold: Bench = {
  name: 'cold',
  about: 'CPU of a new process that uses the built package, against an empty Node process',
  async run(context) {
    const { folder, rounds, say } = context
    say('building the package')
    const cwd = join(folder, 'package')
    await buildPackage(cwd)
    say('starting the nodes')
    const cluster = await SealedCluster.create(join(folder, 'sealed'), context)
    const { NODE_COMPILE_CACHE: _, ...inherited } = process.env
    const env = { ...inherited, CIPHERLOG_DIR: cluster.profile.directory, CIPHERLOG_PASSPHRASE: cluster.passphrase }
    const times = cases.map((): number[] => [])
    // Round 0 stores the value, and lets each client remember the log, as it does after its first use.
    for (let round = 0; round <= rounds; round++) {
      say(round === 0 ? 'warming up' : `round ${round} of ${rounds}`)
      const turns = cases.map(({ title, words, prints }, i) => async (): Promise<void> => {
        const all = ['--require', './meter.cjs', ...words]
        const { stdout, stderr } = await promisify(execFile)(process.execPath, all, { cwd, env })
        if (!stdout.includes(prints)) throw new Error(`${title} did not print "${prints}", but: ${stdout}`)
        if (round > 0) times[i]!.push(Number(stderr.split('\n').at(-1)))
      })
      await inTurns(round, turns)
    }
    return [
      {
        title: 'A cold start',
        columns: ['', 'ms of CPU', 'ratio to an empty process'],
        rows: cases.map(({ title }, i) => [
          title,
          measured(times[i]!),
          ratio(measured(times[i]!), measured(times[0]!)),
        ]),
        notes: ['The put and the get each open the keyring, which takes one run of scrypt at its default cost.'],
      },
    ]
  },
}

/** Builds the package into `folder`, beside the programs that use it. The libraries are those of the checkout. */
async function buildPackage(folder: string): Promise<void> {
  await mkdir(folder)
  await cp(join(root, 'package.json'), join(folder, 'package.json'))
  await symlink(join(root, 'node_modules'), join(folder, 'node_modules'))
  // The build runs in its own process, because it takes its compiler from the current folder.
  const build = `import { buildMain } from './scripts/pack/build.ts'; await buildMain(process.argv[1])`
  const words = ['--input-type=module', '--eval', build, join(folder, 'dist')]
  await promisify(execFile)(process.execPath, words, { cwd: root })
  const programs = { 'meter.cjs': meter, 'empty.js': '', 'scrypt.cjs': scrypt, 'application.js': application }
  for (const [name, text] of Object.entries(programs)) await writeFile(join(folder, name), text)
}
