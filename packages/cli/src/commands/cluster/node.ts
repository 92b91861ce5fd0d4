/** `cipherlog node`: checks the files of one node. */
import { join } from 'node:path'
import { nodeNumbered } from '@cipherlog/cluster/layout'
import { CipherlogError, counted, toHex } from '@cipherlog/core'
import { isThere } from '@cipherlog/core/files'
import type { FsckReport } from '@cipherlog/storage'
import type { CliCommand } from '../../session/context.ts'
import type { Output } from '../../terminal/output.ts'
import { progressBar } from '../../terminal/progress-bar.ts'
import { table } from '../../terminal/table.ts'

export function addNode(program: CliCommand): void {
  program
    .command('node')
    .description('check the disk of a stopped node')
    .command('fsck')
    .description("check a stopped node's disk without changing it. The exit code is 1 if it is damaged")
    .argument('<node>', "the number of a local node, or a node's folder")
    .onClosedPipe('finish')
    .handle(async ({ output, directory }, node: string) => {
      const folder = /^\d{1,2}$/.test(node)
        ? (await nodeNumbered(directory, Number(node))).dataDirectory
        : await dataFolderOf(node)
      const { fsck } = await import('@cipherlog/storage')
      const { findDamagedMarkers } = await import('@cipherlog/server/marker-damage')
      const report = await fsck(folder, { findDamagedMarkers, onProgress: showProgress(output) })
      output.progress(undefined)
      const problems = report.problems.filter(({ remedy }) => remedy !== 'none').length
      output.result({ ...report, good: problems === 0 }, formatFsck(report))
      if (problems > 0) {
        const message = `The disk has ${problems} damaged ${problems === 1 ? 'place' : 'places'}. ${advice(report)}`
        throw new CipherlogError('ERR_FSCK', message, { details: { problems } })
      }
    })
}

/** If the path is a node's folder, its data folder is meant. @throws CipherlogError `ERR_FILE` */
async function dataFolderOf(path: string): Promise<string> {
  const candidates = [path, join(path, 'data')]
  for (const folder of candidates) if (await isThere(join(folder, 'identity.json'))) return folder
  const problem = (await isThere(path)) ? 'holds no data of a node' : 'is not a folder'
  throw new CipherlogError('ERR_FILE', `${path} ${problem}; name a node of this cluster, or its data folder.`)
}

function showProgress(output: Output) {
  const start = performance.now()
  return ({ store, done, of }: { readonly store: string; readonly done: number; readonly of: number }): void =>
    output.progress(`${store.padEnd(6)} ${progressBar(done, of, performance.now() - start)}`)
}

function formatFsck({ identity, wal, problems, groups: others, ...ofRoot }: FsckReport): string {
  const logs = wal?.groups.map(
    ({ group, firstIndex, lastIndex, term, holes, doubt }) =>
      `log       group ${group}: entries ${firstIndex} to ${lastIndex}, term ${term}, ${holes.length} damaged${doubt === undefined ? '' : ', NEEDS RECOVERY'}`,
  )
  const rows = problems.map(({ store, group, path, offset, problem, remedy }) => [
    store,
    group === undefined ? path : join('groups', group, store, path),
    offset === undefined ? '' : String(offset),
    remedies[remedy],
    problem,
  ])
  const zeroed = [ofRoot, ...others].reduce((sum, { trail }) => sum + (trail?.unjudgedBodies ?? 0), 0)
  return [
    `replica   ${toHex(identity.peerId)}`,
    ...(logs ?? ['log       none']),
    ...formatFolder(ofRoot),
    ...others.flatMap(({ group, ...folder }) => ['', `group     ${group}`, ...formatFolder(folder)]),
    '',
    problems.length === 0 ? 'No damage found.' : table(['store', 'file', 'offset', 'remedy', 'problem'], rows, 60),
    ...(zeroed === 0 ? [] : [aboutZeros(zeroed)]),
  ].join('\n')
}

const aboutZeros = (count: number): string =>
  `Not judged: ${counted(count, 'value')} of zeros, which may be erased, expired or lost. \`cipherlog audit verify\` tells these apart, and so does the running node.`

function formatFolder({ state, trail }: Pick<FsckReport, 'state' | 'trail'>): string[] {
  return [
    `state     ${state === undefined ? 'none' : `${state.pairs} records`}`,
    trail === undefined
      ? 'trail     none'
      : `trail     leaves ${trail.trailFrom} to ${trail.treeSize}, published up to ${trail.publishedSize ?? 0}`,
  ]
}

const remedies = {
  start: 'start it',
  peers: 'start it',
  remake: 'rebuild it',
  replace: 'replace the node',
  none: 'not needed',
} as const

function advice({ problems }: FsckReport): string {
  if (problems.some(({ remedy }) => remedy === 'replace')) {
    return 'Some of the damaged data cannot be recovered from other replicas: replace the node with `cipherlog cluster replace`.'
  }
  const folders = problems.flatMap(({ store, group, remedy }) =>
    remedy === 'remake' ? [`\`${join('data', ...(group === undefined ? [] : ['groups', group]), store)}\``] : [],
  )
  if (folders.length > 0) {
    return `Move ${[...new Set(folders)].join(' and ')} away, then start the node: it rebuilds that data from the other replicas.`
  }
  const start = 'Start the node: it repairs itself from its own files or the other replicas.'
  return problems.some(({ store }) => store === 'trail')
    ? `${start} Keep its trail, which may have the only copy of other leaves. If no other replica has the damaged ones, name a backup in \`storage.seed\`.`
    : start
}
