/** The options by which a write says who has made it and why, and how they are printed. */
import type { Attribution } from '@cipherlog/client'
import type { CliCommand } from '../../session/context.ts'

export function withAttribution(command: CliCommand): CliCommand {
  return command
    .option('--by <person>', 'who makes this write, such as a staff number; sealed with the value')
    .option('--reason <text>', 'why it is made; sealed with the value')
}

export const attributionOf = ({ by, reason }: Attribution): Attribution => ({ by, reason })

/** Both texts are a writer's, so they are quoted. */
export const attributionLabels = ({ by, reason }: Attribution): string[] => [
  ...(by === undefined ? [] : [`by ${JSON.stringify(by)}`]),
  ...(reason === undefined ? [] : [`reason ${JSON.stringify(reason)}`]),
]
