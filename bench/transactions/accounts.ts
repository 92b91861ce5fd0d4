/** Pairs of accounts in two namespaces. Each call knows what it must read, and no two callers share a pair. */
import type { Cipherlog, Done, Kv } from '@cipherlog/client'
import { namespace } from '../sealed.ts'
import { checkRecord, nameOf, recordOf, smallNote, type MixedRecord } from '../size/records.ts'

/** It follows the namespace of the debited accounts, so a split can part the two. */
export const creditNamespace = `${namespace}-credited`

const accountOf = (pair: number, balance: number): MixedRecord => ({ ...recordOf(nameOf(pair), smallNote), balance })

export class Accounts {
  readonly #log: Cipherlog
  readonly #debited: Kv<MixedRecord>
  readonly #credited: Kv<MixedRecord>
  /** The amount that each pair has moved. Both of its accounts began with 0. */
  readonly #moved: number[]
  /** The number of calls of each caller. */
  readonly #calls: number[] = []
  #isAcrossGroups = false

  private constructor(log: Cipherlog, pairs: number) {
    this.#log = log
    this.#debited = log.kv(namespace)
    this.#credited = log.kv(creditNamespace)
    this.#moved = new Array<number>(pairs).fill(0)
  }

  /** @param pairs - a multiple of the number of callers. With many, a call seldom meets the locks of an earlier one. */
  static async open(log: Cipherlog, pairs: number): Promise<Accounts> {
    const accounts = new Accounts(log, pairs)
    const names = accounts.#moved.map((_, pair) => String(pair))
    for (const kv of [accounts.#debited, accounts.#credited])
      await Promise.all(names.map((name, pair) => kv.put(name, accountOf(pair, 0))))
    return accounts
  }

  get pairs(): number {
    return this.#moved.length
  }

  async transfer(caller: number, callers: number): Promise<void> {
    const pair = this.#nextPair(caller, callers)
    const name = String(pair)
    const { id } = await this.#log.transaction(async (tx) => {
      const moved = this.#checked(pair, await Promise.all([tx.get(this.#debited, name), tx.get(this.#credited, name)]))
      tx.put(this.#debited, name, accountOf(pair, -moved - 1))
      tx.put(this.#credited, name, accountOf(pair, moved + 1))
    })
    if ((id !== undefined) !== this.#isAcrossGroups)
      throw new Error('a transfer did not use the logs that its row names')
    this.#moved[pair]!++
  }

  /** The reads and writes of a transfer, without a transaction. */
  async readAndPut(caller: number, callers: number): Promise<void> {
    const pair = this.#nextPair(caller, callers)
    const name = String(pair)
    const moved = await this.#read(pair)
    await Promise.all([
      this.#debited.put(name, accountOf(pair, -moved - 1)),
      this.#credited.put(name, accountOf(pair, moved + 1)),
    ])
    this.#moved[pair]!++
  }

  /** A put of a name that is no account. */
  putBeside(caller: number): Promise<Done> {
    return this.#debited.put(`beside-${caller}`, accountOf(caller, 0))
  }

  /** From here on the two namespaces lie in different groups. */
  async expectGroups(): Promise<void> {
    this.#isAcrossGroups = true
    await this.#log.view.logs.renew()
  }

  async checkAll(): Promise<void> {
    await Promise.all(this.#moved.map((_, pair) => this.#read(pair)))
  }

  async #read(pair: number): Promise<number> {
    return this.#checked(pair, await Promise.all([this.#debited.get(String(pair)), this.#credited.get(String(pair))]))
  }

  #nextPair(caller: number, callers: number): number {
    const calls = (this.#calls[caller] = (this.#calls[caller] ?? 0) + 1)
    return (calls * callers + caller) % this.pairs
  }

  #checked(pair: number, [debit, credit]: readonly ({ readonly value: MixedRecord } | undefined)[]): number {
    const moved = this.#moved[pair]!
    checkRecord(accountOf(pair, -moved), debit?.value)
    checkRecord(accountOf(pair, moved), credit?.value)
    return moved
  }
}
