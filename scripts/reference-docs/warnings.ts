/** docs/reference/warnings.md, from the comments of the codes. */
import { memberSections, membersOf, memberTable } from './sources.ts'

export const warningCodes = membersOf('packages/core/src/warning.ts', 'WarningCode')
export const dataKinds = membersOf('packages/app/src/data/findings.ts', 'DataFinding.kind')

export const warnings = (): string[] => [
  '# Warnings',
  `A call can succeed and still leave something to do, which it reports as a warning with a \`code\`, a \`severity\` and a \`message\`. The severity
is \`warning\` unless a row below says \`info\`, which marks a state that may be intended.`,
  `Pass a function as \`onWarning\` to get the warnings, for example to \`open\`, to \`new Operator\` or to a stream. Without that option, each one of the
severity \`warning\` becomes a process warning of the type \`CipherlogWarning\`, which Node prints on standard error and a browser in its console.
Most of the operator's calls also return theirs in \`warnings\`. A call that changes who may read ends by reporting all
[differences between keys and grants](#differences-between-keys-and-grants), which \`operator.checkAccess()\` returns at any time.`,
  ...memberSections('##', 'code', warningCodes),
  '## Stored data',
  `The check and the backfill of a [migration](../coding/migrations.md) report these kinds of faults in stored records. A fault that does not
stop the deployment becomes a warning with its kind as the code.`,
  memberTable('code', dataKinds),
]
