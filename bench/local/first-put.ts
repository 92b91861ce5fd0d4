/**
 * The CPU of all processes from an empty folder to the first put, and in later runs. The packed checkout is compared with the
 * commands that 0.4.0 needs, and with PGlite, which the bench installs from npm. `--release` adds a release that has `open`.
 */
import { execFile } from 'node:child_process'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { nodeFiles, stopRunning } from '@cipherlog/cluster'
import { releases } from '../../test/released/releases.ts'
import { unpackSoftware } from '../../test/released/software.ts'
import { inTurns, type Bench } from '../bench.ts'
import { meter } from '../cold.ts'
import { cpuSecondsOf } from '../cpu.ts'
import { measured, ratio } from '../report.ts'
import { packCheckout, passphrase } from '../size/software.ts'

const pglite = '@electric-sql/pglite@0.6.4'
const run = promisify(execFile)

/** Each program prints its CPU time after the put. The names are those of the folders that have their packages. */
const programs = {
  packed: `import { defineSchema, open } from 'cipherlog/app'
    const db = await open(defineSchema({ namespaces: { orders: { machine: 'kv' } } }), { local: '.cipherlog' })
    await db.kv('orders').put('order-42', { total: 1999 })`,
  release: `import { Cipherlog } from 'cipherlog'
    const db = await Cipherlog.open('.cipherlog')
    await db.kv('orders').put('order-42', { total: 1999 })`,
  pglite: `import { PGlite } from '@electric-sql/pglite'
    const db = await PGlite.create('data')
    await db.exec("create table if not exists orders (name text, total int); insert into orders values ('order-42', 1999)")`,
}
const ending = 'const { user, system } = process.cpuUsage(); console.log((user + system) / 1e6); await db.close()'
const situations = ['first run', 'later run, node running', 'later run, node stopped']

export const firstPut: Bench = {
  name: 'first-put',
  about: 'CPU of all processes until the first put, against 0.4.0 and PGlite',
  takes: ['release'],
  async run({ choices, folder, rounds, scope, say }) {
    const withOpen = releases.slice(releases.findIndex(({ name }) => name === '88f56cd7'))
    const chosen = withOpen.find(({ name }) => name === choices.release)
    if (chosen === undefined && choices.release !== undefined)
      throw new RangeError(`--release takes ${withOpen.map(({ name }) => name).join(' or ')}`)
    say('installing the packages')
    await packCheckout(folder)
    const release = releases.find(({ name }) => name === '153edda4')!
    const { command } = await unpackSoftware(release, join(folder, 'release'))
    if (chosen !== undefined) await unpackSoftware(chosen, join(folder, chosen.name))
    await run('npm', ['install', '--no-audit', '--prefix', join(folder, 'pglite'), pglite])
    await writeFile(join(folder, 'meter.cjs'), meter)
    const sides = Object.entries({ ...programs, ...(chosen && { [chosen.name]: programs.packed }) }).map(
      ([name, code]) => ({
        name,
        code,
        times: situations.map((): number[] => []),
      }),
    )

    async function measure({ name, code, times }: (typeof sides)[number], round: number): Promise<void> {
      const cwd = join(folder, name, `round-${round}`)
      const node = nodeFiles(join(cwd, '.cipherlog'), 1)
      scope.defer(async () => void (await stopRunning(node)))
      await mkdir(cwd)
      await writeFile(join(cwd, 'main.mjs'), `${code}\n${ending}`)
      const env = { TMPDIR: cwd, ...(name === 'release' && { CIPHERLOG_PASSPHRASE: passphrase }) }
      const ofNode = async (): Promise<number> =>
        name === 'pglite' ? 0 : cpuSecondsOf([Number(await readFile(node.pidFile, 'utf8'))])
      const untilPut = async (...commands: string[]): Promise<number> => {
        let seconds = 0
        for (const line of name === 'release' ? commands : []) {
          const words = ['--require', join(folder, 'meter.cjs'), command, ...line.split(' ')]
          seconds += Number((await run(process.execPath, words, { cwd, env })).stderr.split('\n').at(-1)) / 1000
        }
        return seconds + Number((await run(process.execPath, ['main.mjs'], { cwd, env })).stdout) + (await ofNode())
      }
      times[0]!.push(await untilPut('up --detach --nodes 1 --base-port 0', 'namespaces create orders --machine kv'))
      const before = await ofNode()
      times[1]!.push((await untilPut()) - before)
      await stopRunning(node)
      times[2]!.push(await untilPut('up --detach'))
      await stopRunning(node)
    }

    for (let round = 1; round <= rounds; round++) {
      say(`round ${round} of ${rounds}`)
      await inTurns(
        round,
        sides.map((side) => () => measure(side, round)),
      )
    }
    const rows = situations.map((title, at) => {
      const [own, ...others] = sides.map(({ times }) => measured(times[at]!))
      return [title, own!, ...others.flatMap((other) => [other, ratio(own!, other)])]
    })
    return [
      {
        title: 'Seconds of CPU until the first put',
        columns: [
          '',
          '`open`',
          '0.4.0',
          'ratio to 0.4.0',
          'PGlite',
          'ratio to PGlite',
          ...(chosen === undefined ? [] : [chosen.version, `ratio to ${chosen.version}`]),
        ],
        rows,
        notes: [
          '`open` generates its passphrase. 0.4.0 needs a chosen one, at the default cost of scrypt. PGlite has no node.',
        ],
      },
    ]
  },
}
