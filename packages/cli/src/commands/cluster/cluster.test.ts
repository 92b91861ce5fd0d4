import { expect, test } from 'vitest'
import { run } from '../../program.ts'
import { testIo } from '../../streams.fixture.ts'

test.each([
  ['0.0.0.0:7544', 'https://10.0.0.4:7443', '--peers-address 0.0.0.0:7544'],
  ['10.0.0.4', 'https://10.0.0.4:7443', '--peers-address 10.0.0.4'],
  ['10.0.0.4:7544', 'https://[::]:7443', '--api https://[::]:7443'],
  ['10.0.0.4:7544', '10.0.0.4:7443', '--api 10.0.0.4:7443'],
])('`cluster add` refuses an address that other replicas cannot reach: %s, %s', async (peers, api, named) => {
  const io = testIo()
  const options = ['--member', 'member.json', '--peers-address', peers, '--api', api]
  expect(await run(['cluster', 'add', ...options], io)).toBe(2)
  expect(io.err()).toContain(`${named} is not a`)
})
