import type { ReplicaStatus } from '@cipherlog/client'
import { exitCodes } from '@cipherlog/common/exit-codes'
import { expect, test } from 'vitest'
import type { CommandEnded } from '../../session/context.ts'
import { createOutput } from '../../terminal/output.ts'
import { testIo } from '../../streams.fixture.ts'
import { aboutEarlierLogs, showErased } from './erase.ts'

const signed = { replica: 'aaaaaaaa00', isDone: true, step: undefined, share: undefined, statement: undefined }
const silent = { ...signed, replica: 'bbbbbbbb00', isDone: false, step: 'answer' }
const positions = ['example.test/a/0#7.0']

test('a script that waits for an erasure learns from the exit code that a replica has not signed', () => {
  const io = testIo()
  const output = createOutput(false, io)
  expect(() => showErased(output, { positions, isDone: true, replicas: [signed] }, true)).not.toThrow()
  const open = { positions, isDone: false, replicas: [signed, { ...signed, replica: silent.replica }, signed, silent] }
  expect(() => showErased(output, open, true)).toThrow(
    expect.objectContaining({ exitCode: exitCodes.unavailable }) as CommandEnded,
  )
  expect(io.out()).toMatch(/aaaaaaaa {2}yes, signed\nbbbbbbbb {2}no answer\n$/)
  expect(io.err()).toContain('cipherlog erase --status example.test/a/0#7.0')
  expect(() => showErased(output, open, false), 'nobody has waited').not.toThrow()
})

test('an erasure that waits for earlier logs names each node that is down, once', () => {
  const seeing = (connected: boolean) => {
    const peers = [{ peerId: 'dddddddd00', apiAddress: 'https://node4:7443', connected }]
    return { endpoint: '', status: { peers } as unknown as ReplicaStatus }
  }
  const replicas = [seeing(false), seeing(false), { endpoint: '', status: undefined }]
  expect(aboutEarlierLogs({ replicas })).toMatch(/Start node dddddddd \(https:\/\/node4:7443\)\.$/)
  expect(aboutEarlierLogs({ replicas: [seeing(true)] })).toContain('a minute')
})

test('a node outside the group that may hold a copy has its own row', () => {
  const io = testIo()
  showErased(createOutput(false, io), { positions, isDone: false, replicas: [{ ...silent, step: 'copy' }] }, false)
  expect(io.out()).toContain('bbbbbbbb  may hold a copy')
  expect(io.err()).toContain('deletes it when it runs')
})
