/** `cipherlog clients revoke`: ends a client, says what it can still read, and replaces the keys that it has. */
import { counted } from '@cipherlog/core'
import type { AppliedEvent, FollowingGroup } from '@cipherlog/operator'
import { shownNames } from '@cipherlog/registry/statistics-names'
import { clientNamed } from '../../session/lookups.ts'
import type { CliCommand } from '../../session/context.ts'
import { withWorkLeft } from '../../session/key-changes.ts'
import { changeAccess } from '../../session/session.ts'

const aboutRevoking = `
A revoked client can no longer write, and replicas serve it only public data. It
can still decrypt everything that it could read before, because it has the keys
and may have copies. Those keys are rotated at once, so that it cannot decrypt
later writes. If this keyring cannot rotate one, the client is still revoked,
and the command ends with 1 and names a reader who can finish. If the command is
interrupted, run it again.
`

export function addRevokeClient(clients: CliCommand): void {
  clients
    .command('revoke')
    .description('revoke a client permanently')
    .argument('<client>', "the client's id, or its label if that is unique")
    .requiredOption('--reason <text>', 'the reason, which is public and permanent')
    .option('--keep-keys', 'rotate no key, so that it decrypts new values until you run this again or rotate the keys')
    .addOption(clients.createOption('--yes').conflicts('keepKeys').hideHelp())
    .addHelpText('after', aboutRevoking)
    .handle(async (context, name: string, { reason, keepKeys = false }: { reason: string; keepKeys?: boolean }) => {
      const { output } = context
      const client = await clientNamed(context, name, true)
      const groups: FollowingGroup[] = []
      const { done, left, opens, shares } = await changeAccess(context, async (operator, log) => {
        const { openedBy, sharesOf } = await import('@cipherlog/operator/access')
        const onGroup = (group: FollowingGroup): void => {
          groups.push(group)
          output.note(groupText(group, log.view.current.registry.groups?.registryAgeMsMax ?? 0))
        }
        const opens = openedBy(log, client)
        const removed = await withWorkLeft(operator.removeClient(client, reason, { onGroup, takeKeys: !keepKeys }))
        const { registry } = log.view.current
        if (opens.length > 0) {
          const names = shownNames(opens.flatMap(({ namespaces }) => namespaces))
          output.note(`${name} still opens all that was written until now in ${names}. That cannot be undone.`)
        }
        if (registry.operators.keys.length > 1 && opens.length > 0) {
          output.note(
            'If its owner is an operator, that person keeps an operator key, and reads through any recovery kit of their own. Follow "When a person leaves" in docs/operating/access.md.',
          )
        }
        return { ...removed, opens, shares: sharesOf(registry, client) }
      })
      const { event, rotated, lacking } = done
      const replaced =
        rotated.length === 0 || left !== undefined ? '' : ` It opens nothing that is written from now on.`
      const revoked =
        event === undefined
          ? `${name} was revoked already.`
          : `Revoked ${name}: nothing it signs is applied ${whereEnded(event, groups)}.`
      output.result(
        {
          client,
          ...event,
          ...(groups.length === 0 ? {} : { groups }),
          opens,
          rotated,
          lacking,
          ...(shares.length > 0 && { shares }),
        },
        revoked + replaced,
      )
      if (left !== undefined) throw left
    })
}

/** Describes whether a group has applied the revocation. */
function groupText({ group, follows }: FollowingGroup, registryAgeMsMax: number): string {
  if (follows) return `Group ${group} follows.`
  return `Group ${group} is open: too few of its nodes answer, or they do not reach the root log. Once they do, it can take commands of this client for at most ${registryAgeMsMax / 1000} s more.`
}

function whereEnded({ leaf }: AppliedEvent, groups: readonly FollowingGroup[]): string {
  if (groups.length === 0) return `after leaf ${leaf}`
  const open = groups.filter(({ follows }) => !follows).length
  return open === 0
    ? `any more, in any of ${counted(groups.length, 'group')}`
    : `any more in ${groups.length - open} of ${counted(groups.length, 'group')}`
}
