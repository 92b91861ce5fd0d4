/** `cipherlog demo tamper`: a host tries to change its stored data, and each attempt is refused. */
import { join } from 'node:path'
import { clusterFiles } from '@cipherlog/cluster/layout'
import { CipherlogError } from '@cipherlog/core'
import { exists } from '@cipherlog/core/files'
import { withLock } from '@cipherlog/core/lock'
import type { CliCommand, Context } from '../../session/context.ts'
import type { AttackResult, StageOptions } from '../../demo/index.ts'
import { liveProfile, lockFile } from '../../session/session.ts'
import { table } from '../../terminal/table.ts'

export function addDemo(program: CliCommand): void {
  const demo = program.command('demo').description('demonstrate that tampering is detected')
  demo
    .command('tamper')
    .description(
      'attack a copy of the trail and a writer as a hostile host would, and show that each attack is detected',
    )
    .handle(async (context) => {
      const { runTamperDemo, withStage } = await import('../../demo/index.ts')
      const results = await onStage(context, async (stage) => {
        const onStep = (text: string): void => context.output.progress(`${text} …`)
        return withStage({ ...stage, onStep }, async (options) => {
          const results: AttackResult[] = []
          for await (const result of runTamperDemo(options)) {
            results.push(result)
            context.output.note(`The host ${result.did}.`)
          }
          return results
        })
      })
      context.output.result(
        { refused: results.every(({ refused }) => refused), attacks: results },
        formatResults(results),
      )
      if (!results.some(({ attack }) => attack === 'sign the forgery')) {
        context.output.note(
          'This host is a quorum by itself: a history that it rewrites and signs again is noticed only by someone who kept an earlier checkpoint or trusts an outside witness.',
        )
      }
      const unnoticed = results.filter(({ refused }) => !refused)
      if (unnoticed.length > 0) {
        const message = `Unnoticed: ${unnoticed.map(({ attack }) => attack).join(', ')}. Please report this.`
        throw new CipherlogError('ERR_DEMO_UNNOTICED', message)
      }
    })
}

async function onStage<T>(context: Context, use: (stage: StageOptions) => Promise<T>): Promise<T> {
  if (await exists(join(context.directory, clusterFiles.profile))) {
    const stage = { profile: await liveProfile(context), passphrase: await context.passphrase() }
    return withLock(lockFile(context), () => use(stage))
  }
  context.output.note('There is no cluster here; a temporary one is made for the demonstration.')
  const { withTemporaryCluster } = await import('../../demo/index.ts')
  return withTemporaryCluster(use)
}

function formatResults(results: readonly AttackResult[]): string {
  const rows = results.map(({ attack, refused, noticedBy, code, message }) => [
    attack,
    refused ? noticedBy : 'NOBODY',
    code ?? '',
    message,
  ])
  return table(['attack', 'noticed by', 'code', 'sentence'], rows, 60)
}
