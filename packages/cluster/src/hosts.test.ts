import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { hostArgument, parseHosts, parseHostsFile, requireHosts } from './hosts.ts'

test('a hosts file is read despite differences between editors and untidy formatting', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-hosts-'))
  try {
    const file = join(folder, 'hosts.txt')
    const lines = [
      '# our hosts',
      '',
      '\tNode1.Example.ORG\tzone=Fra-1  # the new one',
      '  2001:DB8:0::2   ',
      'node3\tADDRESS=203.0.113.7\u00a0zone=Zürich',
    ]
    await writeFile(file, `\ufeff${lines.join('\r\n')}`)
    expect(await parseHosts(`@${file}`)).toEqual([
      { name: 'node1.example.org', zone: 'Fra-1' },
      { name: '2001:db8::2' },
      { name: 'node3', address: '203.0.113.7', zone: 'Zürich' },
    ])
  } finally {
    await rm(folder, { recursive: true })
  }
  await expect(parseHosts('@no-such-file')).rejects.toMatchObject({ code: 'ERR_FILE' })
})

test.each([
  ['a\n10.0.0.1 node1', 'hosts:2: "node1" is not expected'],
  ['a zone=x zone=y', 'hosts:1: "zone=y" is not expected'],
  ['# a\na zone=', 'hosts:2: "zone=" is not expected'],
  ['a:7443', 'hosts:1: "a:7443" is not a valid host'],
  ['a address=https://b', 'hosts:1: "https://b" is not a valid host'],
  [`a zone=${'z'.repeat(65)}`, 'hosts:1: A zone has'],
  ['# nothing\n', 'hosts names no host'],
])('an invalid line is reported: %j', (text, message) => {
  expect(() => parseHostsFile(text, 'hosts')).toThrow(message)
})

test('a host list on the command line may contain spaces, and each host is normalized', async () => {
  expect(await parseHosts('A.example, [2001:DB8::0:1],10.0.0.3')).toEqual([
    { name: 'a.example' },
    { name: '2001:db8::1' },
    { name: '10.0.0.3' },
  ])
  await expect(parseHosts('a,,b')).rejects.toThrow('"" is not a valid host')
  expect(() => hostArgument('fe80::1%eth0')).toThrow('is not a valid host')
})

test('a duplicate host is refused', async () => {
  await expect(requireHosts(await parseHosts('node1,node2,NODE1'), undefined)).rejects.toThrow('node1 is listed twice')
})
