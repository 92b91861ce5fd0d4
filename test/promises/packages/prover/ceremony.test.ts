// SPDX-License-Identifier: GPL-3.0-or-later
import { byForm } from '@cipherlog/testkit/long-form'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { fromBase64, toHex } from '@cipherlog/core'
import { encodeCircuitFile } from '@cipherlog/format/own-circuit'
import { testWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import {
  beginCeremony,
  ceremonyState,
  contribute,
  verifyCeremony,
} from '../../../../packages/prover/src/ceremony/ceremony.ts'
import { decodeCeremony, encodeCeremony } from '../../../../packages/prover/src/ceremony/ceremony-file.ts'
import { checkCeremony, withSnarkjs } from '../../../../packages/prover/src/ceremony/check-ceremony.ts'
import { hashOfPowers } from '../../../../packages/prover/src/ceremony/finished-powers.ts'

/** Two constraints, `d = a * b` and `c = d * a`, as circom compiles them: 4 powers of tau are enough. */
const r1cs = fromBase64(
  'cjFjcwEAAAADAAAAAgAAAPAAAAAAAAAAAQAAAAIAAAAAAADwk/XhQ5FwuXlI6DMoXViBgbZFULgpoDHhck5kMAEAAAADAAAAAQAAAAAAAAAAAAAAAAAA' +
    'AAAAAAAAAAAAAAAAAAAAAAABAAAABAAAAAAAAPCT9eFDkXC5eUjoMyhdWIGBtkVQuCmgMeFyTmQwAQAAAAQAAAAAAADwk/XhQ5FwuXlI6DMoXViBgbZF' +
    'ULgpoDHhck5kMAEAAAACAAAAAQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAABAAAAAQAAAAAAAPCT9eFDkXC5eUjoMyhdWIGBtkVQuCmgMeFy' +
    'TmQwAQAAAEAAAAAAAAAAIAAAAAEAAPCT9eFDkXC5eUjoMyhdWIGBtkVQuCmgMeFyTmQwBQAAAAEAAAAAAAAAAgAAAAUAAAAAAAAAAgAAAAMAAAAoAAAA' +
    'AAAAAAAAAAAAAAAAAQAAAAAAAAACAAAAAAAAAAMAAAAAAAAABAAAAAAAAAA=',
)
const circuits = [
  { id: 'cube', r1cs },
  { id: 'cube-again', r1cs },
]
let [begun, first, prepared, complete]: Uint8Array[] = []

/** The hash that each person has noted of their first contribution. */
const records = new Map<string, Uint8Array[]>()

/** @returns every version of the file that was kept. */
async function add(file: Uint8Array, name: string, entropy?: Uint8Array): Promise<Uint8Array[]> {
  const kept: Uint8Array[] = []
  const ownHashes = records.get(name)
  const state = await contribute(file, {
    circuits,
    name,
    entropy,
    ownHashes,
    save: async (next) => void kept.push(next),
  })
  if (ownHashes === undefined) records.set(name, [state.powersOfTau.find((each) => each.name === name)!.sha256])
  return kept
}

/** Keeps the threads of snarkjs for all tests. */
const done = Promise.withResolvers<void>()
let threads: Promise<void>
afterAll(() => {
  done.resolve()
  return threads
})

beforeAll(async () => {
  threads = withSnarkjs(() => done.promise)
  begun = await beginCeremony(2, { circuits })
  first = (await add(begun, 'Ana')).at(-1)!
  const byBen = await add(first, 'Ben', new Uint8Array([6, 6, 1]))
  expect(byBen).toHaveLength(3)
  prepared = byBen[1]!
  complete = (await add(byBen[2]!, 'Ana')).at(-1)!
})

describe('a ceremony', () => {
  it('is verified by registerCircuit(), with the contributions that the caller demands', async () => {
    const { operator } = await testWorld()
    const own = { circuits: circuits.slice(0, 1) }
    let file = await beginCeremony(2, own)
    const parts = { fields: [{ name: 'n', bits: 8 }], source: '', witnessProgram: r1cs, provingKey: r1cs }
    const built = encodeCircuitFile({ version: 1, id: 'cube', r1cs, ...parts, verificationKey: new Uint8Array(384) })
    const register = () => operator.registerCircuit(built, { ceremony: { file, hashes: [new Uint8Array(32)] } })
    for (const name of ['Cy', 'Di', 'Cy']) {
      await expect(register()).rejects.toMatchObject({ code: 'ERR_CEREMONY_TURN' })
      await contribute(file, { ...own, name, save: async (next) => void (file = next) })
    }
    await expect(register()).rejects.toThrow('lacks the contribution 0000')
  })

  it('passes from the first participant to the second and back, and shows each contribution', async () => {
    const result = await verifyCeremony(complete!, { circuits })
    expect(result.powersOfTau.map(({ name }) => name)).toEqual(['Ana', 'Ben'])
    expect(result.provingKeys.map(({ name }) => name)).toEqual(['Ben', 'Ana'])
    expect(result.circuits.map(({ verificationKey }) => verificationKey.length)).toEqual([288, 288])
    const afterFirst = ceremonyState(first!, circuits)
    expect(result.powersOfTau[0]).toEqual(afterFirst.powersOfTau[0])
    const keys = result.circuits.map(({ verificationKey }) => toHex(verificationKey))
    expect(new Set(keys).size, 'keys of equal circuits, with other secrets').toBe(2)
  })

  it('needs no hashes from a program that makes both of its contributions in one process', async () => {
    let file = begun!
    for (const name of ['Dan', 'Eve', 'Dan']) {
      await contribute(file, { circuits, name, save: async (next) => void (file = next) })
    }
    expect(ceremonyState(file, circuits).isComplete).toBe(true)
  })

  it('resumes where it was aborted', async () => {
    expect(ceremonyState(prepared!, circuits).missing).toEqual(['Ana', 'Ben'])
    const [after, ...more] = await add(prepared!, 'Ben')
    expect(more).toEqual([])
    expect(ceremonyState(after!, circuits).missing).toEqual(['Ana'])
  })

  it('accepts each participant once, and only those listed at the start', async () => {
    await expect(add(first!, 'Ana')).rejects.toMatchObject({ code: 'ERR_CEREMONY_TURN' })
    await expect(add(prepared!, 'Cem')).rejects.toThrow('it waits for Ana, Ben')
    await expect(add(complete!, 'Ana')).rejects.toThrow('The ceremony is complete')
    await expect(verifyCeremony(prepared!, { circuits })).rejects.toMatchObject({ code: 'ERR_CEREMONY_TURN' })
  })
})

describe('a ceremony from finished powers of tau', () => {
  const own = [circuits[0]!]
  /** The prepared powers of the other ceremony, with the header of a file that was cut from a larger one. */
  const finished = (): Uint8Array => {
    const { file, sections } = decodeCeremony(complete!, circuits).powersOfTau
    return file.with(sections.get(1)!.byteOffset - file.byteOffset + 40, 28)
  }

  it('takes each person once, in any order, and names the powers by their hash', async () => {
    const options = { circuits: own, trustedPowers: hashOfPowers(finished()) }
    let file = await beginCeremony(2, { ...options, powersOfTau: finished() })
    const addBy = (name: string) => contribute(file, { ...options, name, save: async (next) => void (file = next) })
    await addBy('Fay')
    await expect(addBy('Fay')).rejects.toThrow('Fay has contributed, and it waits for 1 more person')
    await expect(verifyCeremony(file, options)).rejects.toMatchObject({ code: 'ERR_CEREMONY_TURN' })
    await addBy('Gus')
    const result = await verifyCeremony(file, options)
    expect(result).toMatchObject({ powersOfTau: [], finishedPowers: options.trustedPowers, isComplete: true })
    expect(result.provingKeys.map(({ name }) => name)).toEqual(['Fay', 'Gus'])
    await expect(addBy('Hal')).rejects.toThrow('The ceremony is complete')
    await expect(verifyCeremony(file, { circuits })).rejects.toThrow('other circuits')
  })

  it('is refused by anybody who does not trust exactly these powers', async () => {
    const [powersOfTau, untrusted] = [finished(), { code: 'ERR_CEREMONY_POWERS' }]
    await expect(beginCeremony(2, { circuits: own, powersOfTau })).rejects.toMatchObject(untrusted)
    const file = await beginCeremony(2, { circuits: own, powersOfTau, trustedPowers: hashOfPowers(powersOfTau) })
    for (const trustedPowers of [undefined, new Uint8Array(64)]) {
      const options = { circuits: own, trustedPowers }
      await expect(contribute(file, { ...options, name: 'Ida', save: () => Promise.resolve() })).rejects.toMatchObject(
        untrusted,
      )
      await expect(verifyCeremony(file, options)).rejects.toMatchObject(untrusted)
    }
  })

  it('does not begin with powers that are unprepared or cut off', async () => {
    const begin = (powersOfTau: Uint8Array) =>
      beginCeremony(2, { circuits: own, powersOfTau, trustedPowers: hashOfPowers(powersOfTau) })
    await expect(begin(decodeCeremony(first!, circuits).powersOfTau.file)).rejects.toThrow('not prepared')
    await expect(begin(finished().subarray(0, -1))).rejects.toThrow('break off')
  })
})

describe('a file of a ceremony is refused', () => {
  const refused = { code: 'ERR_CEREMONY_FILE' }

  it('if the earlier contribution of the next contributor has been replaced', async () => {
    const forged = (await add((await add(begun!, 'Ben')).at(-1)!, 'Cem')).at(-1)!
    await expect(add(forged, 'Ben')).rejects.toMatchObject({
      ...refused,
      message: expect.stringMatching(/replaced/) as string,
    })
    const unchecked = contribute(prepared!, { circuits, name: 'Ben', save: () => Promise.resolve() })
    await expect(unchecked).rejects.toThrow('no record to check it against')
  })

  it('if any of its numbers is changed', async () => {
    const { powersOfTau, provingKeys } = decodeCeremony(complete!, circuits)
    const [tau, key] = [powersOfTau.sections, provingKeys[1]!.sections]
    const changes: [what: string, section: Uint8Array, at: number][] = [
      ['the secret of Ana in the powers of tau', tau.get(7)!, 4 + 500],
      ['the last power', tau.get(2)!, 6 * 64],
      ['a prepared power', tau.get(13)!, 128],
      ['the secret of Ben in a key', key.get(10)!, 68 + 130],
      ['the circuit', key.get(4)!, 20],
      ['the last point of a key', key.get(9)!, 3 * 64],
    ]
    await withSnarkjs(async (snarkjs, curve) => {
      const check = (file: Uint8Array) => checkCeremony(snarkjs, curve, decodeCeremony(file, circuits), () => {})
      for (const [what, section, at] of byForm(changes.slice(0, 1), changes)) {
        const changed = new Uint8Array(complete!)
        changed[section.byteOffset - complete!.byteOffset + at]! ^= 1
        await expect(check(changed), what).rejects.toMatchObject(refused)
      }
    })
  })

  it('before any computation if its numbers are too costly or its names are invalid', () => {
    const { people, powersOfTau } = decodeCeremony(first!, circuits)
    const power = powersOfTau.sections.get(1)!.byteOffset - powersOfTau.file.byteOffset + 36
    const contributions = powersOfTau.sections.get(7)!.byteOffset - powersOfTau.file.byteOffset
    const changes: [what: string, at: number, value: number][] = [
      ['2^28 powers of tau', power, 28],
      ['2^24 sections', 11, 1],
      ['2^24 contributions', contributions + 3, 1],
      ['a beacon', contributions + 4 + 1496, 1],
      ['a hash state behind its block', contributions + 4 + 1216 + 200, 129],
      ['a name that clears the screen', contributions + 4 + 1496 + 10, 27],
      ['a name that is no text', contributions + 4 + 1496 + 10, 0xff],
      ['a file of another kind', 0, 0xff],
    ]
    for (const [what, at, value] of changes) {
      const changed = new Uint8Array(powersOfTau.file)
      changed[at] = value
      const file = encodeCeremony({ version: 1, people, powersOfTau: changed, provingKeys: [] })
      expect(() => ceremonyState(file, circuits), what).toThrow(expect.objectContaining(refused))
    }
  })

  it('if it is truncated, empty, or for another circuit', () => {
    const other = [circuits[0]!, { id: 'other', r1cs }]
    expect(() => ceremonyState(complete!, other)).toThrow('other circuits')
    for (const length of [0, 1, 100, complete!.length - 1]) {
      expect(() => ceremonyState(complete!.subarray(0, length), circuits)).toThrow(expect.objectContaining(refused))
    }
  })

  it('if a point is outside the group, before the secret of the contributor is applied to it', async () => {
    const { people, powersOfTau } = decodeCeremony(first!, circuits)
    // tau^4·G1, which only the sum of many points would show.
    const at = powersOfTau.sections.get(2)!.byteOffset - powersOfTau.file.byteOffset + 4 * 64
    const changed = new Uint8Array(powersOfTau.file)
    changed[at]! ^= 1
    const file = encodeCeremony({ version: 1, people, powersOfTau: changed, provingKeys: [] })
    await expect(add(file, 'Ben')).rejects.toThrow('points outside the group')
  })
})
