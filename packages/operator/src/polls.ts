/** Creates polls (docs/reference/protocol.md "Polls"). */
import type { Cipherlog } from '@cipherlog/client'
import { millisecondsOf, requireRulesForWrites } from '@cipherlog/client/internal'
import { visibleName, RefusedError } from '@cipherlog/core'
import { suites, readPolicies } from '@cipherlog/format'
import { pollOptionsMax } from '@cipherlog/format/poll'
import { pollKeyOf, trusteesOf, type Registry } from '@cipherlog/registry'
import { checkArgument } from '@cipherlog/value/arguments'
import type { AppliedEvent, Operator } from './operator.ts'

/** A poll opens this long before it is created, because the log time of a group may lag behind that of the root log. */
const leadMs = 60_000

/** The definition of a new poll. All of it is public, and it never changes. */
export interface NewPoll {
  /** The name of its namespace. */
  readonly name: string
  /** A keyset of trustees, 16 bytes. It can serve any number of polls. */
  readonly keyset: Uint8Array
  /** At most 1,024 bytes of UTF-8. */
  readonly question?: string | undefined
  /** 1 to 30 different names, of at most 128 bytes each. */
  readonly options: readonly string[]
  /** The number of options that a ballot chooses. Default: exactly one. */
  readonly choose?: { readonly least: number; readonly most: number } | undefined
  /** The log time from which ballots count. Default: at once. */
  readonly opensAt?: Date | number | undefined
  /** The log time from which ballots are too late. */
  readonly closesAt: Date | number
  /** With fewer ballots the poll is never opened, because the result would say too much about each. */
  readonly ballotsMin: number
}

/** As {@link Operator.createPoll}. */
export async function createPoll(operator: Operator, { view, clock }: Cipherlog, poll: NewPoll): Promise<AppliedEvent> {
  const { name, keyset, question, options, choose: { least, most } = { least: 1, most: 1 }, ballotsMin } = poll
  checkArgument('the name of the poll', name, 'string')
  checkArgument('the keyset of the poll', keyset, 'Uint8Array')
  checkArgument('the options of the poll', options, 'Array')
  for (const option of options) checkArgument('an option', option, 'string')
  requireCount('the number of options', options.length, 1, pollOptionsMax)
  requireCount('choose.most', most, 1, options.length)
  requireCount('choose.least', least, 0, most)
  requireCount('ballotsMin', ballotsMin, 1, 0xffff_ffff)
  const closesAt = Math.ceil(millisecondsOf('closesAt', poll.closesAt))
  if (closesAt <= clock.now()) throw new RangeError('the poll would be closed already; choose a later close')
  await requireRulesForWrites(view, 'polls')
  const { logTime } = (await view.fresh()).batchRecord
  requireLiveTrustees(view.current.registry, keyset)
  const opensAt = Math.ceil(millisecondsOf('opensAt', poll.opensAt ?? logTime - leadMs))
  return operator.submit({
    type: 'createNamespace',
    name,
    machine: 'poll',
    suite: suites.elgamalBjj,
    keyset,
    readPolicy: readPolicies.public,
    poll: {
      question,
      options: options.map(visibleName),
      least,
      most,
      opensAt,
      closesAt,
      ballotsMin,
    },
  })
}

function requireLiveTrustees(registry: Registry, keyset: Uint8Array): void {
  // The log itself refuses other keysets.
  if (registry.keyset(keyset)?.current.version.trustees === undefined) return
  const { threshold } = pollKeyOf(registry, { keyset })
  const trustees = trusteesOf(registry, { keyset })
  const revoked = trustees.filter((client) => client?.revoked !== undefined).length
  if (trustees.length - revoked >= threshold && revoked < threshold) return
  const harm = revoked < threshold ? 'Nobody could open the result' : 'Their keyrings could open every ballot'
  throw new RefusedError(
    'ERR_REGISTRY_RULES',
    `This key needs ${threshold} of ${trustees.length} trustees, and operators have revoked ${revoked}. ${harm}, so make a new key for the poll.`,
  )
}

function requireCount(what: string, count: number, least: number, most: number): void {
  if (Number.isInteger(count) && count >= least && count <= most) return
  throw new RangeError(`${what} must be a whole number from ${least} to ${most}`)
}
