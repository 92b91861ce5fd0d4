/**
 * A voting page. This program starts a cluster with a poll, builds the page with Vite, and serves it until you press Ctrl-C.
 * It registers voters, and never sees a ballot. Each browser profile is one voter.
 *
 *     npx node examples/voting/main.ts [seconds until the poll closes]
 */
import { once } from 'node:events'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { Cipherlog, encodeTrustPolicy, Keyring, RejectedError } from 'cipherlog'
import { beginTrusteesKey, contributeToTrusteesKey, Operator, requestToJoin } from 'cipherlog/operator'
import { startTestCluster } from 'cipherlog/testing'
import { build, preview, type Connect } from 'vite'

const seconds = Number(process.argv[2] ?? 120)
await using scope = new AsyncDisposableStack()

const vite = { root: import.meta.dirname, logLevel: 'error', appType: 'mpa' } as const
await build(vite)
const server = await preview({
  ...vite,
  preview: { host: '127.0.0.1', port: 0 },
  plugins: [{ name: 'api', configurePreviewServer: ({ middlewares }) => void middlewares.use(api) }],
})
scope.defer(() => server.close())
const { origin } = new URL(server.resolvedUrls!.local[0]!)

const cluster = await startTestCluster({ allowedOrigins: [origin] })
scope.defer(() => cluster.stop())
const { endpoints, trustPolicy } = cluster
async function connect(keyring?: Keyring): Promise<Cipherlog> {
  return scope.adopt(await Cipherlog.connect({ endpoints, trustPolicy, keyring }), (log) => log.close())
}
const log = await connect()
const operator = new Operator(log, { signers: [cluster.operator] })

// Real trustees keep their keyrings on their own machines. Together, these two could open each ballot.
const trustees: Cipherlog[] = []
for (const label of ['ana', 'ben']) {
  const keyring = new Keyring()
  const grants = [{ namespaces: 'lunch', operations: ['open'] }]
  await operator.invite(await requestToJoin(keyring, log.cluster), { label, grants })
  trustees.push(await connect(keyring))
}
let key = await beginTrusteesKey(log, { trustees: trustees.map(({ identity }) => identity!.client), threshold: 2 })
while (!key.isComplete) {
  for (const trustee of trustees) key = await contributeToTrusteesKey(trustee, key.text)
}
const { keyset } = await operator.createTrusteesKeyset(key.text)
const closesAt = Date.now() + seconds * 1000
const options = ['pasta', 'curry', 'salad']
// One ballot is enough here, so that you can try it alone. A real poll demands more, because a result can show votes.
await operator.createPoll({ name: 'lunch', keyset, question: 'What do we eat?', options, closesAt, ballotsMin: 1 })

function api(...[request, response, next]: Parameters<Connect.NextHandleFunction>): void {
  if (request.url === '/endpoints') response.end(JSON.stringify(endpoints))
  else if (request.url === '/trust-policy.cbor') response.end(encodeTrustPolicy(trustPolicy))
  else if (request.url === '/join' && request.method === 'POST') {
    // Everybody may vote here. A real server checks the login, and accepts one client for each person.
    const grants = [{ namespaces: 'lunch', operations: ['vote'] }]
    text(request)
      .then((line) => operator.invite(line, { grants, reads: false }))
      .then(
        () => response.end(),
        (error: Error) => response.writeHead(400).end(error.message),
      )
  } else next()
}

console.log(`Vote at ${origin} within ${seconds} seconds.`)
const stopped = once(process, 'SIGINT')
// The poll closes by log time, which follows the clock of the leader.
if (await Promise.race([sleep(closesAt + 500 - Date.now(), true, { ref: false }), stopped.then(() => false)])) {
  try {
    for (const trustee of trustees) await trustee.poll('lunch').open()
    console.log('The trustees have opened the poll.')
  } catch (error) {
    if (!(error instanceof RejectedError)) throw error
    console.log(error.message)
  }
  await stopped
}
