/**
 * The CPU of all processes from an empty folder to the first put, and in later runs. The packed checkout is compared with
 * PGlite, which the bench installs from npm. `--release` adds the newest release.
 */
import { execFile } from 'node:child_process'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { nodeFiles, stopRunning } from '@cipherlog/cluster'
import { unpackSoftware } from '../../test/released/software.ts'
import { inTurns, type Bench } from '../bench.ts'
import { cpuSecondsOf } from '../cpu.ts'
import { measured, ratio } from '../report.ts'
import { chosenRelease, packCheckout } from '../size/software.ts'

const pglite = '@electric-sql/pglite@0.6.4'
const run = promisify(execFile)

/** Each program prints its CPU time after the put. The names are those of the folders that have their packages. */
const programs = {
  packed: `import { defineSchema, open } from 'cipherlog/app'
    const db = await open(defineSchema({ namespaces: { orders: { machine: 'kv' } } }), { local: '.cipherlog' })
    await db.kv('orders').put('order-42', { total: 1999 })`,
  pglite: `import { PGlite } from '@electric-sql/pglite'
    const db = await PGlite.create('data')
    await db.exec("create table if not exists orders (name text, total int); insert into orders values ('order-42', 1999)")`,
}
const ending = 'const { user, system } = process.cpuUsage(); console.log((user + system) / 1e6); await db.close()'
const situations = ['first run', 'later run, node running', 'later run, node stopped']

export const firstPut: Bench = {
  name: 'first-put',
  about: 'CPU of all processes until the first put, against PGlite',
  takes: ['release'],
  async run({ choices, folder, rounds, scope, say }) {
    const chosen = chosenRelease(choices)
    say('installing the packages')
    await packCheckout(folder)
    if (chosen !== undefined) await unpackSoftware(chosen, join(folder, chosen.name))
    await run('npm', ['install', '--no-audit', '--prefix', join(folder, 'pglite'), pglite])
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
      const env = { TMPDIR: cwd }
      const ofNode = async (): Promise<number> =>
        name === 'pglite' ? 0 : cpuSecondsOf([Number(await readFile(node.pidFile, 'utf8'))])
      const untilPut = async (): Promise<number> =>
        Number((await run(process.execPath, ['main.mjs'], { cwd, env })).stdout) + (await ofNode())
      times[0]!.push(await untilPut())
      const before = await ofNode()
      times[1]!.push((await untilPut()) - before)
      await stopRunning(node)
      times[2]!.push(await untilPut())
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
          'PGlite',
          'ratio to PGlite',
          ...(chosen === undefined ? [] : [chosen.version, `ratio to ${chosen.version}`]),
        ],
        rows,
        notes: ['`open` generates its passphrase. PGlite has no node.'],
      },
    ]
  },
}
