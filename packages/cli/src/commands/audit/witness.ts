/** `cipherlog witness`: runs a witness for other logs, and lets the log of this folder ask witnesses. */
import { once } from 'node:events'
import { UsageError } from '@cipherlog/common/exit-codes'
import { systemClock, systemRandom } from '@cipherlog/core'
import type { WitnessHost } from '@cipherlog/services/witness/run-witness'
import type { CliCommand } from '../../session/context.ts'

const listenDefault = '127.0.0.1:7300'

export function addWitness(program: CliCommand): void {
  const witness = program.command('witness').description('run a witness, or require witnesses for this cluster')
  witness
    .command('init')
    .description('create a witness, and print the line that logs need to use it')
    .argument('<folder>', "the witness's folder")
    .requiredOption('--name <name>', 'its permanent name, such as witness.example/w1')
    .option('--url <url>', 'the URL at which logs will reach it', `http://${listenDefault}`)
    .handle(async ({ output }, folder: string, { name, url }: { readonly name: string; readonly url: string }) => {
      if (!/^[^\s+]+$/.test(name) || !URL.canParse(url))
        throw new UsageError('Give a --name without spaces or plus signs, and a --url such as https://witness.example.')
      const { createWitness, vkeyOf } = await import('@cipherlog/services/witness/witness-folder')
      const vkey = vkeyOf(await createWitness(folder, name, systemRandom))
      output.result({ name, vkey, url }, `witness ${name} ${vkey} ${url}`)
      output.note(`Put the logs to sign for into ${folder}/logs: \`cipherlog audit policy\` prints the lines of a log.`)
      output.note(`Then \`cipherlog witness run ${folder}\`. Never restore an older copy of the folder.`)
    })
  witness
    .command('run')
    .description('cosign checkpoints of the logs that the folder lists, until Ctrl-C')
    .argument('<folder>', "the witness's folder")
    .option('--listen <host:port>', 'the address for plain HTTP; put a proxy in front for TLS', listenDefault)
    .handle(async ({ output, stopSignal }, folder: string, { listen }: { readonly listen: string }) => {
      const [{ parseAddress }, { withWitness }] = await Promise.all([
        import('@cipherlog/server'),
        import('@cipherlog/services/witness/run-witness'),
      ])
      const address = parseAddress(listen)
      if (address === undefined) throw new UsageError(`${listen} is not host:port, such as ${listenDefault}.`)
      const stop = stopSignal()
      const host: WitnessHost = {
        clock: systemClock,
        warn: (text) => output.note(text),
        onSplitView: (origin, evidence) =>
          output.result(
            { alarm: 'split view', origin, evidence },
            `SPLIT VIEW of ${origin}: the evidence is in ${evidence}`,
          ),
      }
      await withWitness(folder, address, host, async ({ vkey, url, origins }) => {
        output.result({ vkey, url, logs: origins() }, `${vkey}\nsigns for ${origins().length} logs at ${url}`)
        if (!stop.aborted) await once(stop, 'abort')
      })
    })
  witness
    .command('ask')
    .description('make the local nodes ask outside witnesses, and this client require their signatures')
    .argument('<file>', 'a tlog-policy with `witness` lines, and a quorum if it is not a majority')
    .handle(async ({ output, directory }, file: string) => {
      const [{ linesForHosts, useWitnesses }, { listNodes }, { runningPid }, { readProfile }] = await Promise.all([
        import('@cipherlog/cluster/witnesses'),
        import('@cipherlog/cluster/layout'),
        import('@cipherlog/cluster/processes/pid-file'),
        import('@cipherlog/client/profile'),
      ])
      const { settings, changed } = await useWitnesses(directory, file)
      for (const node of await listNodes(directory)) {
        const pid = await runningPid(node)
        if (pid === undefined) continue
        if (process.platform !== 'win32') process.kill(pid, 'SIGHUP')
        else
          output.warn(
            `Windows cannot reload node ${node.number}; restart it with \`cipherlog down\` and \`cipherlog up\`.`,
          )
      }
      const { witnesses, witnesses_required: required } = settings
      output.result(
        { ...settings, changed },
        `${required} of ${witnesses.length} witnesses must sign; ${changed.length} nodes of this folder ask them.`,
      )
      output.note('Give each witness what `cipherlog audit policy` prints.')
      if ((await readProfile(directory)).endpoints.length <= changed.length) return
      output.note(
        `Until the nodes on other hosts ask them too, you cannot write. Add this to node.toml there, and reload each node. ${linesForHosts(settings)}`,
      )
    })
}
