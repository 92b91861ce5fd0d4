import { describe, expect, test } from 'vitest'
import { parseAddress } from './config.ts'
import { advertisedApi, advertisedPeers, localUrl, missingAddresses, unlessWildcard } from './own-addresses.ts'

const at = (text: string) => parseAddress(text)!
const listening = (api: string, peers: string) => ({ listen: { api: at(api), peers: at(peers) } })

describe('the address that a replica announces', () => {
  test('is its listen address, with the assigned port', () => {
    const settings = listening('10.0.0.1:0', '[2001:db8::1]:0')
    const bound = { api: at('10.0.0.1:7443'), peers: at('[2001:db8::1]:7444') }
    expect(advertisedApi(settings, bound)).toBe('https://10.0.0.1:7443')
    expect(advertisedPeers(settings, bound)).toBe('[2001:db8::1]:7444')
    expect(missingAddresses(settings)).toEqual([])
  })

  test('is the advertised address, if there is one', () => {
    const advertise = { api: 'https://node1.example.org', peers: at('node1.example.org:7444') }
    const settings = { ...listening('0.0.0.0:7443', '[::]:7444'), advertise }
    const bound = { api: at('0.0.0.0:7443'), peers: at('[::]:7444') }
    expect(advertisedApi(settings, bound)).toBe('https://node1.example.org')
    expect(advertisedPeers(settings, bound, '10.0.0.1:1')).toBe('node1.example.org:7444')
    expect(missingAddresses(settings)).toEqual([])
  })

  test.each(['0.0.0.0', '[::]', '[::ffff:0.0.0.0]'])(
    'is never %s, and the replica says what to set instead',
    (host) => {
      const settings = listening(`${host}:7443`, `${host}:7444`)
      const bound = { api: at(`${host}:7443`), peers: at(`${host}:7444`) }
      expect([advertisedApi(settings, bound), advertisedPeers(settings, bound)]).toEqual(['', ''])
      expect(advertisedPeers(settings, bound, '10.0.0.1:7444')).toBe('10.0.0.1:7444')
      expect(missingAddresses(settings)).toEqual([
        expect.stringMatching(/^listen\.api .* set advertise\.api$/),
        expect.stringMatching(/^listen\.peers .* set advertise\.peers$/),
      ])
      expect(unlessWildcard(`${host}:7444`)).toBe('')
      expect(unlessWildcard(`https://${host}:7443`)).toBe('')
    },
  )
})

test('a host connects to its own wildcard address through loopback', () => {
  expect(localUrl(at('0.0.0.0:7443'))).toBe('https://127.0.0.1:7443')
  expect(localUrl(at('[::]:7443'))).toBe('https://[::1]:7443')
  expect(localUrl(at('10.0.0.1:7443'))).toBe('https://10.0.0.1:7443')
})
