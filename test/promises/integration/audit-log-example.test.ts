/** The example of the README's first use runs by its command alone. The other examples are left to the night. */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'

test('an audit log: a customer notices a changed event in its export, and is erased when it leaves', async () => {
  const file = join(import.meta.dirname, '../../../examples/audit-log.ts')
  const { stdout } = await promisify(execFile)(process.execPath, [file])
  expect(stdout.split('\n')).toEqual([
    'user-1, newest first: delete, upload, consent, sign up',
    'Globex: {"events":["upload"],"consents":["user-9"],"files":["draft contract.pdf"]}',
    'Acme: {"events":["download","upload"],"consents":["user-1"],"files":["contract.pdf"]}',
    'offline: 6 events match the log',
    'the export: complete, with 6 events',
    'with a changed event: ERR_EXPORT_RECORD',
    'Acme has left, and every replica has signed: true',
    'Globex: {"events":["upload"],"consents":["user-9"],"files":["draft contract.pdf"]}',
    'Acme: {"events":[],"consents":[],"files":[]}',
    '',
  ])
})
