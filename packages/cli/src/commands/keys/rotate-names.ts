/** `cipherlog keys rotate-names`: replaces the key that hides names from servers. */
import { equalBytes, toHex } from '@cipherlog/core'
import type { Command } from 'commander'
import { contextOf, type Io } from '../../context.ts'
import { withOperator } from '../../session.ts'

const aboutNames = `
Who has the present key recognises names that he knows or guesses. From now on he recognises no name that is written, and no later
change of an older one. Programs go on by themselves. Keep the rest secret by other means: docs/operating/keys.md "Names".
`

export function addRotateNames(keys: Command, io: Io): void {
  keys
    .command('rotate-names')
    .description('hide names under a new key, because somebody has left who had the present one')
    .addHelpText('after', aboutNames)
    .action(async (_options: unknown, command: Command) => {
      const context = contextOf(command, io)
      const { withoutKey, event, version, clients } = await withOperator(context, async (operator, { view }) => ({
        ...(await operator.replaceNameKey()),
        clients: view.current.registry.clients(),
      }))
      context.output.result(
        { version, withoutKey, ...event },
        `Names are hidden under version ${version} of their key.`,
      )
      for (const id of withoutKey) {
        const who = clients.find((client) => equalBytes(client.id, id))?.label ?? toHex(id)
        context.output.note(
          `${who} may lack it: \`cipherlog keys share\`, or \`cipherlog join\` and \`clients add\` again.`,
        )
      }
    })
}
