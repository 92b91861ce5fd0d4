/** Helpers for the programs of this folder. Each program runs in an application's folder, and loads the package that is installed there. */
import { createRequire } from 'node:module'
import { resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { seed } from '@cipherlog/testkit/seed'
import type * as Sdk from 'cipherlog'
import type * as Operating from 'cipherlog/operator'
import type * as Testing from 'cipherlog/testing'
import { Prng } from '../../../packages/testkit/src/prng.ts'
import type { Answer } from '../answers.ts'

const load = (name: string) => import(pathToFileURL(createRequire(resolve('program.js')).resolve(name)).href)

export const sdk: typeof Sdk = await load('cipherlog')
export const operating: typeof Operating = await load('cipherlog/operator')
const testing: typeof Testing = await load('cipherlog/testing')

/** No draw may depend on an answer, because every package must get the same questions. */
export const random = new Prng(seed)

/** Starts a node in this process, and connects with all rights. */
export async function startCluster(namespaces: Record<string, 'kv' | 'log'>) {
  const cluster = await testing.startTestCluster()
  const log = await testing.connectToNewCluster(cluster, namespaces)
  const { endpoints, trustPolicy } = cluster
  return {
    log,
    operator: new operating.Operator(log, { signers: [cluster.operator] }),
    connect: (keyring: Sdk.Keyring) => sdk.Cipherlog.connect({ endpoints, trustPolicy, keyring }),
    [Symbol.asyncDispose]: () => log.close().finally(() => cluster.stop()),
  }
}

/** Once one query has waited for the newest writes, the others need not ask the node. */
export const local = { linearizable: false }

const asked = new Set<string>()

/** Prints the result of a call, unless the question has been drawn before. */
export async function ask(question: string, call: () => Promise<unknown>, right?: unknown): Promise<void> {
  if (asked.has(question)) return
  asked.add(question)
  const value = (await call().catch(({ code, name }: NodeJS.ErrnoException) => ({ error: code ?? name }))) ?? null
  console.log(JSON.stringify({ question, value, right } satisfies Answer))
}
